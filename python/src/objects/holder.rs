//! The holder's side of an object's locks and claims. It is that of `raft-coordination`, with another command for the
//! renewals, which a native thread sends.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use pyo3::prelude::*;
use raft_coordination::{Holding, LeaseOptions};
use raft_engine::service::{boot_time, spawn};
use raft_engine::{ClientConfig, Proposal};
use raft_objects::Renewal;

use crate::change::seconds;
use crate::client::Client;
use crate::group::Group;
use crate::process::Process;

/// A holder relies on no more than this, whatever its TTL, so that a recovered group knows how long to wait for it.
const MAX_RELIED_TTL: Duration = LeaseOptions::DEFAULT_MAX_TTL;

enum Route {
    Member(raft_engine::Group),
    /// Renewals overtake other commands, so they have a connection of their own.
    Client {
        config: Box<ClientConfig>,
        main: raft_engine::Client,
        own: OnceLock<Option<raft_engine::Client>>,
    },
}

impl Route {
    /// Returns the tokens that the group has not renewed, or `None` if it has not answered.
    fn renew(&self, tokens: &[u64], timeout: Duration) -> Option<Vec<u64>> {
        let command = Renewal(tokens.to_vec()).encode();
        let proposal = Proposal::new(0, &command).with_urgency(true);
        let applied = match self {
            Self::Member(group) => group.propose(proposal, timeout),
            Self::Client { config, main, own } => {
                let connect = || {
                    let mut config = ClientConfig::clone(config);
                    config.addresses = main.addresses();
                    Some(raft_engine::Client::connect(config).unwrap_or_else(|_| main.clone()))
                };
                own.get_or_init(connect).as_ref()?.propose(proposal, timeout)
            }
        };
        Renewal::refused_in(&applied.ok()?.result)
    }
}

/// The leases that one process holds. Times are seconds on the clock of [`Holder::now`].
#[pyclass(frozen, module = "raft_engine._native")]
pub(crate) struct Holder {
    shared: Arc<(Holding, Route)>,
    process: Process,
}

#[pymethods]
impl Holder {
    #[classattr]
    const MAX_RELIED_SECONDS: u64 = MAX_RELIED_TTL.as_secs();

    /// Starts the thread that renews leases through a `Group` or a `Client`, until `close`.
    #[new]
    fn new(connection: &Bound<'_, PyAny>) -> PyResult<Self> {
        let route = match connection.cast::<Group>() {
            Ok(group) => Route::Member(group.get().engine().clone()),
            Err(_) => {
                let (main, config) = connection.cast::<Client>()?.get().engine();
                Route::Client { config: Box::new(config.clone()), main: main.clone(), own: OnceLock::new() }
            }
        };

        let shared = Arc::new((Holding::default(), route));
        let for_thread = shared.clone();
        spawn("raft-renewal", move || {
            // A lease that the group refuses to renew is lost only at its deadline, because the holder's own command
            // may have just finished that claim.
            let (holding, route) = &*for_thread;
            holding.keep_renewing(|tokens, timeout| route.renew(tokens, timeout));
        })?;
        Ok(Self { shared, process: Process::current() })
    }

    #[staticmethod]
    fn now() -> f64 {
        boot_time().as_secs_f64()
    }

    fn granted(&self, token: u64, ttl: f64, asked_at: f64) -> PyResult<()> {
        self.process.check()?;
        let (options, asked_at) = (LeaseOptions::new(seconds(ttl)?.min(MAX_RELIED_TTL)), seconds(asked_at)?);
        self.shared.0.hold(token, options, asked_at);
        Ok(())
    }

    fn renew(&self, py: Python<'_>, token: u64, timeout: f64) -> PyResult<bool> {
        self.process.check()?;
        let timeout = seconds(timeout)?;
        Ok(py.detach(|| self.shared.1.renew(&[token], timeout)).is_some_and(|refused| refused.is_empty()))
    }

    /// Stays attached to the interpreter, because the result would go stale while the thread waited to reattach.
    fn remaining(&self, token: u64) -> f64 {
        if self.process.is_forked() { 0.0 } else { self.shared.0.remaining(token).as_secs_f64() }
    }

    fn wait_lost(&self, py: Python<'_>, token: u64, timeout: f64) -> PyResult<bool> {
        let timeout = seconds(timeout)?;
        Ok(self.process.is_forked() || py.detach(|| self.shared.0.wait_lost(token, timeout)))
    }

    fn forget(&self, token: u64) {
        if !self.process.is_forked() {
            self.shared.0.forget([token]);
        }
    }

    fn close(&self, py: Python<'_>) {
        if self.process.is_forked() {
            return;
        }
        py.detach(|| {
            self.shared.0.close();
            if let Route::Client { own, .. } = &self.shared.1 {
                own.get_or_init(|| None).iter().for_each(raft_engine::Client::close);
            }
        });
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        // In a forked child, the thread's reference is never dropped, and so neither is anything else.
        if !self.process.is_forked() {
            self.shared.0.close();
        }
    }
}
