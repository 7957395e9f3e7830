//! What peers, strangers and operators send, and what it may cost.

mod greatest;
mod notices;
mod operators;
mod room;
mod strangers;
mod validation;
