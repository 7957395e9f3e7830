//! Binds a server's peer port and client port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsFd;
use std::sync::Arc;

use mio::Registry;
use mio::net::TcpListener;
use raft_proto::types::Address;

use crate::config::ConfigError;
use crate::error::OpenError;
use crate::net::plaintext::Plaintext;
use crate::net::ports::Port;
use crate::net::resolve::Resolver;
use crate::net::sockets::{Limits, Security, Sockets};
use crate::net::tls::{Credentials, Loaded};
use crate::os::forks::Unshared;
use crate::os::sockets::wait_for_first_bytes;

/// Listen backlog for the client port. It is large because all clients of a failed member reconnect at the same time.
const CLIENT_BACKLOG: i32 = 4096;
/// Listen backlog for the peer port, sized to absorb a connection flood during the longest pause between accepts.
const SERVER_BACKLOG: i32 = 1024;

/// A bound port and its credentials.
pub(super) struct Listener {
    listener: Unshared<TcpListener>,
    pub(super) address: SocketAddr,
    /// The configured host name, combined with the port that was actually bound.
    pub(super) named_address: String,
    credentials: Option<Arc<Credentials>>,
    plaintext: Plaintext,
}

impl Listener {
    /// Listens on `host:port`. Blocks during name resolution.
    pub(super) fn bind(
        named: &str,
        plaintext: Plaintext,
        loaded: Option<&Loaded>,
        port: Port,
    ) -> Result<Self, OpenError> {
        let failed = |message: String| OpenError::Listen { address: named.into(), message };
        let mut message = "the host name does not resolve to any address".to_owned();
        let named = Address::parse_to_listen(named).map_err(|expected| failed(format!("expected {expected}")))?;
        for address in named.as_str().to_socket_addrs().map_err(|error| failed(error.to_string()))? {
            let address = reachable(named, address, loaded.is_some() || plaintext == Plaintext::Anywhere);
            if loaded.is_none() && !plaintext.allows(&address) {
                return Err(unencrypted(address, port).into());
            }

            match TcpListener::bind(address).and_then(|listener| Ok((listener.local_addr()?, listener))) {
                Ok((address, listener)) => {
                    // The connecting side always sends first, with or without encryption.
                    wait_for_first_bytes(listener.as_fd());
                    let backlog = if port == Port::Clients { CLIENT_BACKLOG } else { SERVER_BACKLOG };
                    let _ = rustix::net::listen(&listener, backlog);

                    let named_address = format!("{}:{}", named.host(), address.port());
                    let (listener, credentials) = (Unshared::new(listener), loaded.map(Loaded::credentials));
                    return Ok(Self { listener, address, named_address, credentials, plaintext });
                }
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    let setting = if port == Port::Clients { "client_listen" } else { "listen" };
                    message =
                        format!("{error}; is this server already running? If not, change its `{setting}` address");
                }
                Err(error) => message = error.to_string(),
            }
        }
        Err(failed(message))
    }

    pub(super) fn into_sockets(
        self,
        registry: &Registry,
        resolver: Resolver,
        limits: Limits,
    ) -> Result<Sockets, OpenError> {
        let seed = getrandom::u64().map_err(OpenError::system("generating a random seed"))?;
        let security = Security::new(self.credentials, self.plaintext, seed);
        let registry = registry.try_clone().map_err(OpenError::system("creating a poller"))?;
        Sockets::new(registry, Some(self.listener), resolver, limits, security)
            .map_err(OpenError::system("polling the listener"))
    }
}

/// Returns where to listen for a name that has resolved to `resolved`. Debian resolves a machine's own name to
/// 127.0.1.1, which the other machines, to which that name means this one, could not connect to.
fn reachable(named: Address<'_>, resolved: SocketAddr, serves_network: bool) -> SocketAddr {
    let is_own_name = named.ip().is_none() && resolved.ip() == Ipv4Addr::new(127, 0, 1, 1);
    if is_own_name && serves_network { (Ipv4Addr::UNSPECIFIED, resolved.port()).into() } else { resolved }
}

fn unencrypted(address: SocketAddr, port: Port) -> ConfigError {
    let remedy = match port {
        Port::Servers => {
            "Give every server in the cluster the same secret (secret_file or secret; generate one with \
             `raftctl secret` or raft_secret_generate) or certificates (tls_ca, tls_certificate, tls_key). \
             Alternatively, listen on a loopback address, or set plaintext=anywhere"
        }
        Port::Clients => {
            "The client port uses separate credentials: set client_secret_file, or client_tls_ca, \
             client_tls_certificate and client_tls_key. Alternatively, listen on a loopback address, or set \
             client_plaintext=anywhere"
        }
    };
    let message = format!(
        "listening on {address} would expose unencrypted traffic to the network. {remedy} if nobody else \
         can reach that network"
    );
    ConfigError::Conflict { message }
}

#[cfg(all(test, not(portable)))]
mod tests {
    use std::io::Write;
    use std::time::Duration;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the kernel uses real time")]
    fn silent_connections_stay_in_the_kernel() {
        let listener = Listener::bind("127.0.0.1:0", Plaintext::Loopback, None, Port::Servers).unwrap().listener;
        let connect = || std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let accept = || match listener.accept() {
            Ok((_, address)) => Some(address),
            Err(error) => {
                assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                None
            }
        };

        let begun = std::time::Instant::now();
        let (_silent, mut speaking) = (connect(), connect());
        // After one second, the kernel hands over the connection even if it is still silent.
        assert!(accept().is_none() || begun.elapsed() > Duration::from_millis(900));

        speaking.write_all(b"x").unwrap();
        while accept() != speaking.local_addr().ok() {
            assert!(begun.elapsed() < TIMEOUT);
        }
    }

    #[test]
    fn a_server_for_the_network_is_reachable_at_its_own_host_name() {
        for (named, resolved, serves_network, expected) in [
            ("db1:7", "127.0.1.1:7", true, "0.0.0.0:7"),
            ("db1:7", "127.0.1.1:7", false, "127.0.1.1:7"),
            ("127.0.1.1:7", "127.0.1.1:7", true, "127.0.1.1:7"),
            ("localhost:7", "127.0.0.1:7", true, "127.0.0.1:7"),
            ("db1:7", "10.0.0.1:7", true, "10.0.0.1:7"),
        ] {
            let address = reachable(Address::parse(named).unwrap(), resolved.parse().unwrap(), serves_network);
            assert_eq!(address.to_string(), expected, "{named}");
        }
    }
}
