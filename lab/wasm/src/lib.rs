//! Exposes one [`InteractiveRun`] to `lab/page/engine.js`. Requests and responses are JSON.
//!
//! The page writes a request to the buffer returned by [`reserve`] and calls [`handle`], which passes the response to
//! the page's `answer` function before returning. A panic passes its message to the page's `panicked` function and then
//! traps, leaving the instance unusable.

#![cfg(target_family = "wasm")]

use std::cell::RefCell;

use raft_proto::types::Time;
use raft_sim::{Act, InteractiveRun, Options, Scene};
use serde::Deserialize;

#[link(wasm_import_module = "page")]
// SAFETY: the page only reads the text, and only during the call.
unsafe extern "C" {
    safe fn answer(text: *const u8, length: usize);
    safe fn panicked(text: *const u8, length: usize);
}

thread_local! {
    static REQUEST: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static RUN: RefCell<Option<InteractiveRun>> = const { RefCell::new(None) };
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Request {
    /// Starts a new run, replacing the current one.
    Open(Opening),
    Act(Act),
    Scene,
}

/// The `raft-sim` arguments, as strings. If `servers` is set, the user controls the run manually.
#[derive(Deserialize)]
struct Opening {
    seed: String,
    with: Option<String>,
    without: Option<String>,
    servers: Option<usize>,
    group: Option<usize>,
}

impl Opening {
    fn interactive(self) -> Result<InteractiveRun, String> {
        let seed = self
            .seed
            .parse()
            .map_err(|_| format!("the seed must be a whole number below 2^64, not {:?}", self.seed))?;
        match self.servers {
            Some(servers) => InteractiveRun::by_hand(seed, servers),
            None if cfg!(feature = "seeds") => self.of_seed(seed),
            None => Err("this module cannot run seeds; load seeds.wasm".into()),
        }
    }

    fn of_seed(self, seed: u64) -> Result<InteractiveRun, String> {
        let forced = self.with.iter().flat_map(|list| list.split(',')).map(str::parse).collect::<Result<_, _>>()?;
        let names = self.without.iter().flat_map(|list| list.split(','));
        let reductions = names.map(str::parse).collect::<Result<_, _>>()?;
        let options = Options { seed, forced, reductions, ..Options::default() };
        InteractiveRun::of_seed(&options, self.group.unwrap_or(1).wrapping_sub(1))
    }
}

fn execute(request: Request, interactive: &mut Option<InteractiveRun>) -> Result<Option<Scene>, String> {
    match (request, interactive) {
        (Request::Open(opening), interactive) => {
            std::panic::set_hook(Box::new(|info| {
                let text = info.to_string();
                panicked(text.as_ptr(), text.len());
            }));
            *interactive = None;
            *interactive = Some(opening.interactive()?);
            Ok(None)
        }
        (_, None) => Err("no run is open".into()),
        (Request::Act(act), Some(interactive)) => interactive.act(act).map(|()| None),
        (Request::Scene, Some(interactive)) => Ok(Some(interactive.scene())),
    }
}

/// Allocates a request buffer of `length` bytes and returns its address.
#[unsafe(no_mangle)]
pub extern "C" fn reserve(length: usize) -> *mut u8 {
    REQUEST.with_borrow_mut(|request| {
        request.resize(length, 0);
        request.as_mut_ptr()
    })
}

/// Executes the request. The response is `{"Ok": ...}` or `{"Err": "reason"}`.
#[unsafe(no_mangle)]
pub extern "C" fn handle() {
    let request = REQUEST.with_borrow(|request| serde_json::from_slice(request)).map_err(|error| error.to_string());
    let result = request.and_then(|request| RUN.with_borrow_mut(|interactive| execute(request, interactive)));
    let text = serde_json::to_vec(&result).expect("a scene is plain data");
    answer(text.as_ptr(), text.len());
}

/// Runs up to a time in milliseconds. Returns whether the run is over.
#[unsafe(no_mangle)]
pub extern "C" fn advance(until_ms: f64) -> bool {
    RUN.with_borrow_mut(|interactive| {
        interactive.as_mut().is_none_or(|interactive| {
            interactive.advance(Time((until_ms * 1e6).round() as u64));
            interactive.is_over()
        })
    })
}
