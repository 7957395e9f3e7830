//! Tests for traffic from members, unknown peers, clients and operators, and for the resources that it may consume.

mod access;
mod capacity;
mod clients;
mod dials;
mod event_throttle;
mod eviction;
mod greatest;
mod greedy_clients;
mod operators;
mod unknown_peers;
mod validation;
