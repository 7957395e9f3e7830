//! Parses network addresses. Every address that a user supplies goes through this file.

use core::net::{IpAddr, SocketAddr};

use rustls_pki_types::DnsName;

use super::{Member, truncated};

/// An IP address or a DNS name, with a port.
///
/// An error completes the sentence "expected ...", and does not quote the input, which may be a misplaced secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Address<'a> {
    text: &'a str,
    host: &'a str,
    ip: Option<IpAddr>,
    port: u16,
}

impl<'a> Address<'a> {
    /// Parses an address to connect to. Surrounding spaces are ignored.
    pub fn parse(text: &'a str) -> Result<Self, &'static str> {
        let address = Self::parse_to_listen(text)?;
        if address.port == 0 { Err("HOST:PORT, with a port other than 0") } else { Ok(address) }
    }

    /// Like [`Address::parse`], but allows port 0, which selects a free port.
    pub fn parse_to_listen(text: &'a str) -> Result<Self, &'static str> {
        let text = text.trim();
        if text.len() > Member::MAX_ADDRESS_BYTES {
            return Err("HOST:PORT, with at most 512 bytes");
        }
        if text.contains('/') {
            return Err("HOST:PORT, without a scheme such as tcp:// or a path");
        }

        let (host, port) = text.rsplit_once(':').ok_or(PORT)?;
        let port = port.parse().ok().filter(|_| !port.starts_with('+')).ok_or(PORT)?;
        let ip = text.parse::<SocketAddr>().ok().map(|address| address.ip());
        if ip.is_none() && DnsName::try_from(host).is_err() {
            return Err("HOST:PORT, where HOST is a DNS name, an IPv4 address, or an IPv6 address in brackets");
        }
        Ok(Self { text, host, ip, port })
    }

    /// Returns `text` without its surrounding spaces, or a message that says why it is not an address to connect to.
    pub fn tidy(text: &str) -> Result<String, String> {
        let describe = |expected| format!("the address {:?} is not valid: expected {expected}", truncated(text, 80));
        Address::parse(text).map(|address| address.text.into()).map_err(describe)
    }

    /// The whole address.
    pub fn as_str(self) -> &'a str {
        self.text
    }

    /// The part before the port. An IPv6 address keeps its brackets.
    pub fn host(self) -> &'a str {
        self.host
    }

    /// The host, unless it is a name.
    pub fn ip(self) -> Option<IpAddr> {
        self.ip
    }

    /// The port.
    pub fn port(self) -> u16 {
        self.port
    }

    /// Whether the address can only lead to the local machine.
    pub fn is_loopback(self) -> bool {
        self.ip.is_some_and(|ip| ip.to_canonical().is_loopback()) || self.host.eq_ignore_ascii_case("localhost")
    }
}

const PORT: &str = "HOST:PORT, with a port number of at most 65535";

#[cfg(test)]
mod tests {
    use core::net::{Ipv4Addr, Ipv6Addr};

    use fastrand::Rng;

    use super::*;
    use crate::types::is_plain;

    fn any_host(rng: &mut Rng) -> String {
        let label = |rng: &mut Rng| {
            let rest = String::from_iter((0..rng.usize(..20)).map(|_| rng.alphanumeric()));
            format!("{}{}{rest}x", rng.alphanumeric(), ["", "-", "_"][rng.usize(..3)])
        };
        match rng.u8(..3) {
            0 => Ipv4Addr::from(rng.u32(..)).to_string(),
            1 => format!("[{}]", Ipv6Addr::from(rng.u128(..) >> rng.u8(..128))),
            _ => Vec::from_iter((0..rng.usize(1..6)).map(|_| label(rng))).join(".") + ["", "."][rng.usize(..2)],
        }
    }

    #[test]
    fn any_host_and_port_are_read_back_whatever_spaces_surround_them() {
        let mut rng = Rng::with_seed(1);
        for _ in 0..5_000 {
            let (host, port) = (any_host(&mut rng), rng.u16(1..));
            let [before, after] = [(); 2].map(|()| ["", " ", "\t ", "\r\n", "\u{a0}"][rng.usize(..5)]);
            let text = format!("{before}{host}:{port}{after}");
            let address = Address::parse(&text).unwrap_or_else(|error| panic!("{text:?}: {error}"));
            assert_eq!((address.host(), address.port()), (&*host, port));
            assert_eq!(Address::tidy(&text), Ok(format!("{host}:{port}")));
        }
    }

    #[test]
    fn a_foreign_character_inside_an_address_is_never_accepted() {
        let (mut rng, foreign) = (Rng::with_seed(2), Vec::from_iter(" \n\0/@#,;=+*\"'$\\é\u{feff}\u{202e}".chars()));
        for _ in 0..20_000 {
            let mut text = format!("{}:{}", any_host(&mut rng), rng.u16(1..));
            text.insert(rng.usize(1..text.len()), foreign[rng.usize(..foreign.len())]);
            let error = Address::tidy(&text).expect_err(&text);
            assert!(is_plain(&error), "{error}");
        }
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, cause) in [
            ("tcp://a:1", "scheme"),
            ("a:1/", "path"),
            ("a", "port"),
            ("a:", "port"),
            ("a:0", "port"),
            ("a:65536", "port"),
            ("[::1]", "port"),
            (":1", "DNS name"),
            ("::1:7", "brackets"),
            ("10.0.0.256:1", "IPv4"),
            ("010.0.0.1:1", "IPv4"),
            ("a..b:1", "DNS name"),
        ] {
            assert!(Address::parse(text).is_err_and(|expected| expected.contains(cause)), "{text}");
        }
        assert_eq!(Address::parse_to_listen("a:0").map(Address::port), Ok(0));
    }
}
