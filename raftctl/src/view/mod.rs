//! `raftctl view`: a web page that shows a running group and explains how to fix its problems.
//!
//! The page (`lab/view`, with diagrams from `lab/draw`) is embedded in the executable. It requests `state.json` once
//! per second, and each response contains a survey and its diagnosis. Servers are polled only while a page is open.
//!
//! | Module | Purpose |
//! |---|---|
//! | `http` | Serves one request per loopback connection, with resource limits |
//! | `access` | Checks that requests come from the user |
//! | `observer` | Takes surveys and retains information from servers that have gone down |
//! | `elections` | Builds the leadership history from all members' events |
//! | `state` | Converts a survey to the page's JSON |

mod access;
mod elections;
mod http;
mod observer;
mod state;

use std::net::{Ipv4Addr, TcpListener};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde_json::json;

use self::access::Access;
use self::http::{Request, Response, Status};
use self::observer::Observer;
use crate::arguments::{Target, ViewOptions};
use crate::output::{Exit, Failure, Output};
use crate::{changes, signals};

/// The timeout for a change requested from the page.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

/// The page's static files: path, media type and content.
const FILES: &[(&str, &str, &str)] = &[
    ("", "text/html; charset=utf-8", include_str!("../../page/view/index.html")),
    ("view/icon.svg", "image/svg+xml", include_str!("../../page/view/icon.svg")),
    ("view/view.css", STYLE, include_str!("../../page/view/view.css")),
    ("view/view.js", SCRIPT, include_str!("../../page/view/view.js")),
    ("view/history.js", SCRIPT, include_str!("../../page/view/history.js")),
    ("view/members.js", SCRIPT, include_str!("../../page/view/members.js")),
    ("view/words.js", SCRIPT, include_str!("../../page/view/words.js")),
    ("draw/style.css", STYLE, include_str!("../../page/draw/style.css")),
    ("draw/cluster.js", SCRIPT, include_str!("../../page/draw/cluster.js")),
    ("draw/dom.js", SCRIPT, include_str!("../../page/draw/dom.js")),
    ("draw/timeline.js", SCRIPT, include_str!("../../page/draw/timeline.js")),
];

/// Prints the page's URL and serves the page until a signal arrives.
pub(crate) fn view(target: Target, options: ViewOptions, output: Output) -> Result<Exit, Failure> {
    signals::exit()?;
    let ViewOptions { port, allow_changes } = options;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
        Failure::new(format_args!("cannot listen on port {port}: {error}. Omit --port to use a free port"))
    })?;

    let mut observer = Observer::new(target, allow_changes);
    // Take one survey now, so that invalid arguments or credentials are reported on the terminal.
    observer.state()?;
    let site = Site { access: Access::new()?, observer: Mutex::new(observer), allow_changes };

    let address = listener.local_addr()?;
    let (url, port) = (format!("http://{address}{}", site.access.prefix()), address.port());
    let may = if allow_changes { "see the cluster and change its leader" } else { "see the cluster" };
    output.show(&json!({ "url": url }), &url)?;
    output.note(format_args!(
        "open this URL in a browser. Any user of this machine who knows the URL can {may}. Press Ctrl-C to stop.\n\
         If the browser is on another machine, open a tunnel from there: ssh -N -L {port}:{address} THIS_MACHINE"
    ));
    http::serve(&listener, |request| site.respond(request))
}

struct Site {
    access: Access,
    observer: Mutex<Observer>,
    allow_changes: bool,
}

impl Site {
    fn respond(&self, request: &Request<'_>) -> Response {
        let path = match self.access.admit(request) {
            Ok(path) => path,
            Err(reason) => return Response::text(Status::Forbidden, reason),
        };

        match (request.method, path) {
            ("GET", "state.json") => match self.observer.lock().unwrap_or_else(PoisonError::into_inner).state() {
                Ok(state) => Response::ok("application/json", state),
                Err(failure) => Response::text(Status::Failed, failure),
            },
            ("GET", _) => match FILES.iter().find(|(name, ..)| *name == path) {
                Some((_, kind, content)) => Response::ok(kind, *content),
                None => Response::text(Status::NotFound, "file not found"),
            },
            ("POST", _) if self.allow_changes => self.change(path),
            ("POST", _) => Response::text(Status::Forbidden, "this page is read-only; restart with --allow-changes"),
            _ => Response::text(Status::Unsupported, "only GET and POST are supported"),
        }
    }

    /// Performs a change. The page offers only non-destructive changes; adding and removing members requires the
    /// command line.
    fn change(&self, path: &str) -> Response {
        let target = self.observer.lock().unwrap_or_else(PoisonError::into_inner).target();
        let done = match path.strip_prefix("transfer/").map(str::parse) {
            Some(Ok(to)) => changes::transfer(&target, Some(to), CHANGE_TIMEOUT),
            None if path == "cancel" => changes::cancel(&target, CHANGE_TIMEOUT),
            _ => return Response::text(Status::NotFound, "unknown operation"),
        };
        done.map_or_else(
            |failure| Response::text(Status::Failed, failure),
            |(_, text)| Response::text(Status::Ok, text),
        )
    }
}
