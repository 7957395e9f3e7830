//! The network: names, TCP and TLS. The code here moves bytes, and must never know what a frame means.

pub(crate) mod line;
pub(crate) mod plaintext;
pub(crate) mod ports;
pub(crate) mod resolve;
pub(crate) mod sockets;
pub(crate) mod tls;
