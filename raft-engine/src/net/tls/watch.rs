//! Reloads the credential files while the server is running, when they change or at the application's request.
//!
//! Changes are detected by comparing contents rather than timestamps. This also catches replaced links, copies that
//! preserve old timestamps, and changes in quick succession.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use rustls::pki_types::UnixTime;

use super::credentials::{Credentials, Owner};
use super::sources::{Files, Sources};
use crate::os::sync::{Condvar, Mutex, lock, wait};
use crate::os::sys;

/// How often the files are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The result of polling the files.
pub(crate) enum Update {
    /// New credentials that replace the previous ones.
    Credentials(Arc<Credentials>),
    /// A warning for the operator.
    Warning(String),
}

/// Callback that receives updates. It may be called on any thread.
pub(crate) type ReportUpdate = Box<dyn Fn(Update) + Send + Sync>;

/// A server's credentials, and the state of the thread that polls their files.
pub(crate) struct Watch {
    sources: Sources,
    owner: Owner,
    state: Mutex<State>,
    report: ReportUpdate,
    is_closing: Mutex<bool>,
    closes: Condvar,
}

struct State {
    current: Loaded,
    /// The error from the last poll, if it failed.
    failure: Option<String>,
    /// The last warning about the files. It is not repeated unless the files were fixed in between.
    warned: Option<String>,
}

/// Credentials, and the file contents that they were created from.
pub(crate) struct Loaded {
    files: Files,
    credentials: Arc<Credentials>,
}

impl Loaded {
    /// Reads the files and creates a server's initial credentials.
    pub(crate) fn new(sources: &Sources, owner: &Owner) -> Result<Self, String> {
        let files = sources.read()?;
        let credentials = Arc::new(Credentials::new(sources, &files, owner)?);
        Ok(Self { files, credentials })
    }

    pub(crate) fn credentials(&self) -> Arc<Credentials> {
        self.credentials.clone()
    }
}

impl Watch {
    pub(crate) fn new(sources: Sources, owner: Owner, loaded: Loaded, report: ReportUpdate) -> Arc<Self> {
        let state = Mutex::new(State { current: loaded, failure: None, warned: None });
        let (is_closing, closes) = (Mutex::new(false), Condvar::new());
        Arc::new(Self { sources, owner, state, report, is_closing, closes })
    }

    /// Starts the polling thread, unless there are no files to watch.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<Option<JoinHandle<()>>> {
        if !self.sources.has_files() {
            return Ok(None);
        }
        let watch = self.clone();
        sys::spawn("raft-tls", move || watch.run()).map(Some)
    }

    /// Signals the polling thread to exit.
    pub(crate) fn stop(&self) {
        *lock(&self.is_closing) = true;
        self.closes.notify_one();
    }

    /// Reloads the files immediately. On error, the previous credentials remain in use.
    pub(crate) fn reload(&self) -> Result<(), String> {
        self.poll_files(&mut lock(&self.state))
    }

    fn run(&self) {
        self.warn_of_exposed();

        let mut warned_of_expiry = None;
        loop {
            {
                let mut state = lock(&self.state);
                let result = self.poll_files(&mut state);
                self.check(&mut state, result);
                let expiry = state.current.credentials.expiry(UnixTime::now());
                if let Some(warning) = expiry.clone().filter(|_| expiry != warned_of_expiry) {
                    (self.report)(Update::Warning(warning));
                }
                warned_of_expiry = expiry;
            }

            let is_closing = lock(&self.is_closing);
            if *is_closing || *wait(&self.closes, is_closing, Some(POLL_INTERVAL)) {
                return;
            }
        }
    }

    /// Reads the files, and reports new credentials if they have changed.
    fn poll_files(&self, state: &mut State) -> Result<(), String> {
        let files = self.sources.read()?;
        if files != state.current.files {
            let credentials = Arc::new(Credentials::new(&self.sources, &files, &self.owner)?);
            credentials.check_replaces(&state.current.credentials)?;
            state.current = Loaded { files, credentials: credentials.clone() };
            (self.report)(Update::Credentials(credentials));
            self.warn_of_exposed();
        }
        Ok(())
    }

    /// Warns about world-readable secrets and keys.
    fn warn_of_exposed(&self) {
        for path in self.sources.exposed() {
            let path = path.display();
            (self.report)(Update::Warning(format!(
                "every user of this machine can read {path}: remove that permission (chmod o= {path}), and replace \
                 the credentials in it if other people have accounts on this machine"
            )));
        }
    }

    /// Warns about unusable files, but only after two consecutive polls fail in the same way, because the operator may
    /// still be replacing them.
    fn check(&self, state: &mut State, result: Result<(), String>) {
        let failure = result.err();
        let is_lasting = failure.is_some() && failure == state.failure;
        if let Some(reason) = failure.as_ref().filter(|_| is_lasting) {
            let warning =
                format!("cannot load the credential files, so the previous credentials remain in use: {reason}");
            self.warn(state, warning);
        }
        if failure.is_none() && state.failure.is_some() {
            state.warned = None;
        }
        state.failure = failure;
    }

    fn warn(&self, state: &mut State, warning: String) {
        if state.warned.as_ref() != Some(&warning) {
            (self.report)(Update::Warning(warning.clone()));
            state.warned = Some(warning);
        }
    }
}
