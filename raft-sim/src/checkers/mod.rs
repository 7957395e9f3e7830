//! Checkers for the properties that must hold after every step (`invariants`, `observed`), for every request
//! (`history`, `linearizability`), and after fault injection stops (`liveness`).
//!
//! A checker may tolerate a deviation only through an exemption listed in `crate::exemptions`.

pub(crate) mod backups;
pub(crate) mod convergence;
pub(crate) mod exactly_once;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod invariants;
pub(crate) mod linearizability;
pub(crate) mod liveness;
pub(crate) mod observed;
pub(crate) mod operations;
pub(crate) mod states;
pub(crate) mod stops;
pub(crate) mod violation;
pub(crate) mod witnesses;
