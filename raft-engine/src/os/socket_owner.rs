//! Asks Linux which user owns a TCP socket on this machine. See sock_diag(7), and `linux/inet_diag.h` for the layouts.

use std::io;
use std::net::{IpAddr, SocketAddr};

use bytes::BufMut;
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_LISTEN: u8 = 10;
/// A netlink header and an `inet_diag_req_v2`.
const REQUEST_BYTES: usize = 72;

/// The offsets of fields in the response, which is a netlink header and an `inet_diag_msg`.
const TYPE_AT: usize = 4;
const STATE_AT: usize = 17;
const USER_AT: usize = 80;
const INODE_AT: usize = 84;
const RESPONSE_BYTES: usize = 88;

/// Returns the user who owns the socket at `local` that is connected to `remote`, or that listens if `remote` is
/// `None`. Returns `None` if no process has such a socket, or if the kernel or a sandbox does not answer the question.
pub(crate) fn socket_owner(local: SocketAddr, remote: Option<SocketAddr>) -> io::Result<Option<u32>> {
    let response = match ask(&request(local, remote)) {
        Err(error @ (Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS)) => return Err(error.into()),
        response => response.unwrap_or([0; RESPONSE_BYTES]),
    };

    let number = |at: usize| u32::from_ne_bytes(std::array::from_fn(|byte| response[at + byte]));
    let is_found = response[TYPE_AT..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    // If there is no such connection, the kernel describes the port's listener instead.
    let is_wanted = (response[STATE_AT] == TCP_LISTEN) == remote.is_none();
    // A socket that its process has closed has no inode, and can appear to belong to root.
    Ok((is_found && is_wanted && number(INODE_AT) != 0).then(|| number(USER_AT)))
}

fn request(local: SocketAddr, remote: Option<SocketAddr>) -> Vec<u8> {
    let family = if local.ip().to_canonical().is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let mut request = Vec::with_capacity(REQUEST_BYTES);
    request.put_u32_ne(REQUEST_BYTES as u32);
    request.put_u16_ne(SOCK_DIAG_BY_FAMILY);
    request.put_u16_ne(libc::NLM_F_REQUEST as u16);
    request.put_u64(0); // The sequence number and the sender.

    request.put_slice(&[family as u8, libc::IPPROTO_TCP as u8, 0, 0]);
    request.put_u32(u32::MAX); // Any state.
    request.put_u16(local.port());
    request.put_u16(remote.map_or(0, |remote| remote.port()));
    request.put_slice(&padded(local));
    request.put_slice(&remote.map_or([0; 16], padded));
    request.put_u32(0); // Any interface.
    request.put_u64(u64::MAX); // Any cookie.
    request
}

fn padded(address: SocketAddr) -> [u8; 16] {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

/// Never blocks, because the kernel queues its response before `send` returns.
fn ask(request: &[u8]) -> Result<[u8; RESPONSE_BYTES], Errno> {
    let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::SOCK_DIAG));
    let socket = rustix::net::socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)?;
    rustix::net::send(&socket, request, SendFlags::empty())?;

    let mut response = [0; RESPONSE_BYTES];
    rustix::net::recv(&socket, &mut response, RecvFlags::DONTWAIT)?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::time::Duration;

    use raft_proto::types::Time;

    use super::*;
    use crate::os::clock::Clock;

    #[test]
    fn only_a_socket_that_a_process_holds_has_an_owner() {
        let me = Some(rustix::process::geteuid().as_raw());
        let listeners = ["127.0.0.1:0", "[::1]:0", "[::ffff:127.0.0.1]:0"].map(TcpListener::bind);
        assert!(listeners[0].is_ok());

        // The machine may lack IPv6.
        for listener in listeners.into_iter().flatten() {
            let server = listener.local_addr().unwrap();
            let dialed = TcpStream::connect(server).unwrap();
            let (_accepted, client) = listener.accept().unwrap();
            assert_eq!(socket_owner(server, None).unwrap(), me);
            assert_eq!(socket_owner(client, Some(server)).unwrap(), me);
            assert_eq!(socket_owner(client, None).unwrap(), None);
            assert_eq!(socket_owner(server, Some(server)).unwrap(), None, "the listener is not that connection");

            drop(dialed);
            // A child that another test is starting can hold a copy for a moment.
            let clock = Clock::new();
            while socket_owner(client, Some(server)).unwrap().is_some() {
                assert!(clock.now() < Time(0) + Duration::from_secs(60), "a closed socket should have no owner");
            }
        }
    }
}
