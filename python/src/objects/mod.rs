//! The native part of replicated objects, whose state is a `raft_objects::State`.

mod holder;
mod machine;
mod store;
mod view;

use std::time::Instant;

pub(crate) use holder::Holder;
pub(crate) use machine::ObjectMachine;
pub(crate) use store::Store;
pub(crate) use view::View;

#[allow(clippy::disallowed_methods, reason = "the age of a lease is measured on this server's own clock")]
fn now() -> Instant {
    Instant::now()
}

fn raise(error: raft_objects::Error) -> pyo3::PyErr {
    pyo3::exceptions::PyValueError::new_err(error.to_string())
}
