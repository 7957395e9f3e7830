//! The options of TCP. POSIX has the call, and each system has its own names. Without an option, a connection is slower, or
//! breaks later, but works. The portable side on Linux has only those that all systems have.

#![allow(unsafe_code)]

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::Duration;

use libc::c_int;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg, sockopt};

/// How many bytes the system takes beyond what the link carries at the moment. Without this limit it takes megabytes, and
/// a heartbeat behind them comes too late on a slow link. macOS only reports a socket as writable later.
pub(crate) const MOST_UNSENT_BYTES: c_int = 512 << 10;

#[cfg(target_os = "linux")]
mod names {
    use super::*;

    /// Ends a connection whose bytes were not acknowledged for a time, and the milliseconds in a unit of that time.
    pub(super) const USER_TIMEOUT: (c_int, u128) = (libc::TCP_USER_TIMEOUT, 1);
    pub(super) const NOTSENT_LOWAT: Option<c_int> = if cfg!(portable) { None } else { Some(libc::TCP_NOTSENT_LOWAT) };
    pub(super) const DEFER_ACCEPT: Option<c_int> = if cfg!(portable) { None } else { Some(libc::TCP_DEFER_ACCEPT) };
    pub(super) const NO_SIGNAL: SendFlags = SendFlags::NOSIGNAL;
}

/// From netinet/tcp.h.
#[cfg(target_vendor = "apple")]
mod names {
    use super::*;

    /// TCP_RXT_CONNDROPTIME.
    pub(super) const USER_TIMEOUT: (c_int, u128) = (0x80, 1_000);
    pub(super) const NOTSENT_LOWAT: Option<c_int> = Some(0x201);
    pub(super) const DEFER_ACCEPT: Option<c_int> = None;
    /// The socket has SO_NOSIGPIPE instead.
    pub(super) const NO_SIGNAL: SendFlags = SendFlags::empty();
}

/// From netinet/tcp.h.
#[cfg(target_os = "freebsd")]
mod names {
    use super::*;

    /// TCP_MAXUNACKTIME, since FreeBSD 14.
    pub(super) const USER_TIMEOUT: (c_int, u128) = (68, 1_000);
    pub(super) const NOTSENT_LOWAT: Option<c_int> = None;
    pub(super) const DEFER_ACCEPT: Option<c_int> = None;
    pub(super) const NO_SIGNAL: SendFlags = SendFlags::NOSIGNAL;
}

fn set(socket: BorrowedFd<'_>, option: c_int, value: c_int) {
    let (value, length) = ((&raw const value).cast(), size_of_val(&value) as libc::socklen_t);
    // SAFETY: the descriptor is open, and the call reads an integer of that length.
    let _ = unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, option, value, length) };
}

/// Sets the options of a connection or of a listener.
pub(crate) fn configure(socket: impl AsFd, user_timeout: Duration) {
    let socket = socket.as_fd();
    let _ = sockopt::set_tcp_nodelay(socket, true);
    #[cfg(target_vendor = "apple")]
    let _ = sockopt::set_socket_nosigpipe(socket, true);
    names::NOTSENT_LOWAT.into_iter().for_each(|option| set(socket, option, MOST_UNSENT_BYTES));
    let (option, unit_ms) = names::USER_TIMEOUT;
    set(socket, option, user_timeout.as_millis().div_ceil(unit_ms).try_into().unwrap_or(c_int::MAX));
    // This also breaks an idle connection to a machine that is gone. Until then, its id is refused to another directory.
    let _ = sockopt::set_tcp_keepidle(socket, user_timeout);
    if cfg!(portable) {
        // Only on Linux does the user timeout also end the probes.
        let _ = sockopt::set_tcp_keepintvl(socket, Duration::from_secs(1));
        let _ = sockopt::set_tcp_keepcnt(socket, 3);
    }
    let _ = sockopt::set_socket_keepalive(socket, true);
}

/// The same for a connection of a configured listener. Only Linux promises that it has the options already.
pub(crate) fn configure_accepted(socket: impl AsFd, user_timeout: Duration) {
    if cfg!(portable) {
        configure(socket, user_timeout);
    }
}

/// Makes the system keep new connections to itself until their first bytes arrive, or for about a second. A flood of silent
/// connections then costs this process little.
pub(crate) fn wait_for_first_bytes(listener: BorrowedFd<'_>) {
    names::DEFER_ACCEPT.into_iter().for_each(|option| set(listener, option, 1));
}

/// Sends on a configured socket. It raises no SIGPIPE in the host, as `write_vectored` of the standard library would.
pub(crate) fn send(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(sendmsg(socket, slices, &mut SendAncillaryBuffer::default(), names::NO_SIGNAL)?)
}
