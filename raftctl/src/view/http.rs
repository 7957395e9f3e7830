//! As much HTTP as one page needs: a connection carries one request without a body, and one response.
//!
//! Every user of the machine can connect. So the head of a request has a limit in bytes and in time, and connections have a
//! limit in number. A new one takes the place of the oldest, so connections that say nothing do not lock the user out.

use std::collections::VecDeque;
use std::fmt::Display;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

const MAX_CONNECTIONS: usize = 64;
/// The head also has the cookies of all other pages on loopback.
const MAX_HEAD_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 64;
/// How long a client may take for its request, and to take a part of the response.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after the system had no descriptor or no thread for a connection.
const PAUSE: Duration = Duration::from_millis(100);

/// The browser runs only the scripts of the page, lets none of them turn a text into HTML, and tells no other site the token.
const RULES: &str = "\
    Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'\r\n\
    Referrer-Policy: same-origin\r\n\
    X-Content-Type-Options: nosniff\r\n\
    Cache-Control: no-store\r\n\
    Connection: close\r\n";

pub(super) struct Request<'a> {
    pub(super) method: &'a str,
    /// Without the query.
    pub(super) path: &'a str,
    headers: &'a [httparse::Header<'a>],
}

impl<'a> Request<'a> {
    /// The values of all headers with this name.
    pub(super) fn headers(&self, name: &str) -> impl Iterator<Item = &'a [u8]> {
        self.headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name)).map(|header| header.value)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Status {
    Ok = 200,
    Malformed = 400,
    Forbidden = 403,
    NotFound = 404,
    Unsupported = 501,
    /// The cluster was not asked, or did not do what it was asked.
    Failed = 502,
}

pub(super) struct Response {
    status: Status,
    /// The media type.
    kind: &'static str,
    body: String,
}

impl Response {
    pub(super) fn ok(kind: &'static str, body: impl Into<String>) -> Self {
        Self { status: Status::Ok, kind, body: body.into() }
    }

    pub(super) fn text(status: Status, text: impl Display) -> Self {
        Self { status, kind: "text/plain; charset=utf-8", body: text.to_string() }
    }
}

/// Answers requests for ever, each on a thread of its own.
pub(super) fn serve(listener: &TcpListener, respond: impl Fn(&Request<'_>) -> Response + Sync) -> ! {
    let mut open: VecDeque<Weak<TcpStream>> = VecDeque::new();
    thread::scope(|scope| {
        loop {
            let started = listener.accept().and_then(|(stream, _)| {
                open.retain(|stream| stream.strong_count() > 0);
                if open.len() == MAX_CONNECTIONS
                    && let Some(oldest) = open.pop_front().and_then(|oldest| oldest.upgrade())
                {
                    let _ = oldest.shutdown(Shutdown::Both);
                }
                let (stream, respond) = (Arc::new(stream), &respond);
                open.push_back(Arc::downgrade(&stream));
                // If a connection fails, its client knows that.
                thread::Builder::new().spawn_scoped(scope, move || drop(converse(&stream, respond)))
            });
            if started.is_err() {
                thread::sleep(PAUSE);
            }
        }
    })
}

fn converse(mut stream: &TcpStream, respond: impl Fn(&Request<'_>) -> Response) -> io::Result<()> {
    let head = read_head(stream)?;
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut parsed = httparse::Request::new(&mut headers);
    let Response { status, kind, body } = match (parsed.parse(&head), parsed.method, parsed.path) {
        (Ok(httparse::Status::Complete(_)), Some(method), Some(target)) => {
            let path = target.split_once('?').map_or(target, |(path, _)| path);
            respond(&Request { method, path, headers: parsed.headers })
        }
        _ => Response::text(Status::Malformed, "the request is no HTTP/1.1, or its head is too long"),
    };
    let (status, length) = (status as u16, body.len());
    let response =
        format!("HTTP/1.1 {status} \r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n{RULES}\r\n{body}");
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.write_all(response.as_bytes())
}

/// Reads until the head is complete, or cannot become so.
fn read_head(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let (began, mut head, mut piece) = (Instant::now(), Vec::new(), [0; 4096]);
    let is_partial = |head: &[u8]| {
        let status = httparse::Request::new(&mut [httparse::EMPTY_HEADER; MAX_HEADERS]).parse(head);
        status.is_ok_and(|status| status.is_partial())
    };
    while head.len() < MAX_HEAD_BYTES && is_partial(&head) {
        // When no time is left, this fails: a timeout of zero is invalid.
        stream.set_read_timeout(Some(TIMEOUT.saturating_sub(began.elapsed())))?;
        match stream.read(&mut piece) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => head.extend(&piece[..count]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
            Err(error) => return Err(error),
        }
    }
    Ok(head)
}
