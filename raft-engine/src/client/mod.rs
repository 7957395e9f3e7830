//! Programs that are no members: the client of operators, and the parts of a service with a port of its own.

pub(crate) mod operator;
pub(crate) mod service;
