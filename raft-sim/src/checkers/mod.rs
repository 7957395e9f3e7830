//! What must hold: after every step (`invariants`, `observed`), for every request (`history`, `linearizability`), and when the faults
//! have ended (`liveness`).
//!
//! A checker excuses the engine only by an exemption of `crate::exemptions`.

pub(crate) mod exactly_once;
pub(crate) mod history;
pub(crate) mod invariants;
pub(crate) mod linearizability;
pub(crate) mod liveness;
mod observed;
pub(crate) mod operations;
pub(crate) mod stops;
pub(crate) mod violation;
mod witnesses;
