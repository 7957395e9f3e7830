//! Every decoder that reads from the network or from the disk, as a function that takes any bytes. For fuzzers: this module
//! needs the feature `fuzz`, and promises no stable interface.

pub use raft_proto::fuzz::Target;

use crate::net::tls;

/// All decoders.
pub fn targets() -> impl Iterator<Item = Target> {
    let own =
        [Target { name: "secret", run: tls::fuzz::secret }, Target { name: "server_uri", run: tls::fuzz::server_uri }];
    raft_proto::fuzz::TARGETS.into_iter().chain(own)
}
