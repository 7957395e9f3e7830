//! What a host can see of a server: its status, its metrics, its peers and its latest events. Nothing decides by them.

pub(crate) mod history;
pub(crate) mod metrics;
pub(crate) mod peers;
pub(crate) mod status;
