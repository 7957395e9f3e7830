//! The client channel: how a program that is no member reaches a member.
//!
//! It has a port, credentials and limits of its own, and carries nothing but [`Request`](crate::request::Request)s. A
//! connection has one request at a time, and a member keeps nothing about a client between two requests. So a client can
//! continue at any member.

mod frames;
mod listener;
mod remote;

pub(crate) use self::listener::Channel;
pub(crate) use self::remote::Remote;
