//! Which requests come from the user. Loopback alone does not tell:
//!
//! - Other users of the machine reach it, too. So every path begins with a random *token*, which only the user is shown. It is no
//!   cookie, because a browser sends a cookie to every port of the machine.
//! - A web site can point its own name at 127.0.0.1 (DNS rebinding). So `Host` must name loopback.
//! - A web site can make the browser send requests anywhere. So an `Origin`, if there is one, must be the page itself.

use subtle::ConstantTimeEq;

use super::http::Request;
use crate::output::Failure;

const TOKEN_BYTES: usize = 16;

pub(super) struct Access {
    /// `/TOKEN/`
    prefix: String,
}

impl Access {
    /// Draws a new token.
    pub(super) fn new() -> Result<Self, Failure> {
        let mut token = [0; TOKEN_BYTES];
        getrandom::fill(&mut token).map_err(|error| Failure::new(format_args!("no token was made: {error}")))?;
        Ok(Self { prefix: format!("/{:032x}/", u128::from_le_bytes(token)) })
    }

    /// What every path begins with.
    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the rest of the path, or why the request is refused.
    pub(super) fn admit<'a>(&self, request: &Request<'a>) -> Result<&'a str, &'static str> {
        let host = match request.headers("host").collect::<Vec<_>>()[..] {
            [host] if is_loopback(host) => host,
            _ => return Err("the address must begin with http://127.0.0.1 or http://localhost"),
        };
        if request.headers("origin").any(|origin| origin.strip_prefix(b"http://") != Some(host)) {
            return Err("other pages may not ask");
        }
        match request.path.split_at_checked(self.prefix.len()) {
            Some((prefix, rest)) if prefix.as_bytes().ct_eq(self.prefix.as_bytes()).into() => Ok(rest),
            _ => Err("open the whole address that `raftctl view` has printed. It is a new one after every start"),
        }
    }
}

/// Any port will do, because a tunnel may have another one.
fn is_loopback(host: &[u8]) -> bool {
    let host = String::from_utf8_lossy(host);
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(&*host, |(name, _)| name);
    ["127.0.0.1", "localhost", "[::1]"].iter().any(|known| name.eq_ignore_ascii_case(known))
}
