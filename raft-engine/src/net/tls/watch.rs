//! Reads the files of the credentials again while the server runs: when their contents change, and when the host asks.
//!
//! Contents are compared, not times: links, copies with old times and quick changes are all noticed.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use rustls::pki_types::UnixTime;

use super::credentials::{Credentials, Owner};
use super::sources::{Files, Sources};
use crate::os::sync::{Condvar, Mutex, lock, wait};
use crate::os::sys;

/// The time between two looks at the files.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How many looks pass between two checks of the certificate's age: an hour.
const LOOKS_BETWEEN_AGES: u32 = 7200;

/// What a look at the files found.
pub(crate) enum Update {
    /// New credentials. They replace the earlier ones.
    Credentials(Arc<Credentials>),
    /// Something that the operator should know.
    Warning(String),
}

/// Receives updates, on any thread.
pub(crate) type ReportUpdate = Box<dyn Fn(Update) + Send + Sync>;

/// The credentials of a server, and the thread that looks at their files.
pub(crate) struct Watch {
    sources: Sources,
    owner: Owner,
    state: Mutex<State>,
    report: ReportUpdate,
    is_closing: Mutex<bool>,
    closes: Condvar,
}

struct State {
    present: Loaded,
    /// Why the files cannot be used now.
    failure: Option<String>,
    /// The last warning about the files or the certificate's age. It is not repeated, unless the files were mended since.
    warned: Option<String>,
}

/// Credentials, and the files that they were made from.
pub(crate) struct Loaded {
    files: Files,
    credentials: Arc<Credentials>,
}

impl Loaded {
    /// Reads the files, and makes the first credentials of a server.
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
        let state = Mutex::new(State { present: loaded, failure: None, warned: None });
        let (is_closing, closes) = (Mutex::new(false), Condvar::new());
        Arc::new(Self { sources, owner, state, report, is_closing, closes })
    }

    /// Starts the thread, if there are files.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<Option<JoinHandle<()>>> {
        if !self.sources.has_files() {
            return Ok(None);
        }
        let watch = self.clone();
        sys::spawn("raft-tls", move || watch.run()).map(Some)
    }

    /// Ends the thread.
    pub(crate) fn stop(&self) {
        *lock(&self.is_closing) = true;
        self.closes.notify_one();
    }

    /// Reads the files now. After an error, the earlier credentials stay.
    pub(crate) fn reload(&self) -> Result<(), String> {
        self.look(&mut lock(&self.state))
    }

    fn run(&self) {
        self.warn_of_exposed();
        let mut looks = 0;
        loop {
            {
                let mut state = lock(&self.state);
                let result = self.look(&mut state);
                self.check(&mut state, result);
                if looks % LOOKS_BETWEEN_AGES == 0
                    && let Some(warning) = state.present.credentials.expiry(UnixTime::now())
                {
                    self.warn(&mut state, warning);
                }
            }
            looks = looks.wrapping_add(1);
            let is_closing = lock(&self.is_closing);
            if *is_closing || *wait(&self.closes, is_closing, Some(LOOK_EVERY)) {
                return;
            }
        }
    }

    /// Reads the files, and reports new credentials if they have changed.
    fn look(&self, state: &mut State) -> Result<(), String> {
        let files = self.sources.read()?;
        if files != state.present.files {
            let credentials = Arc::new(Credentials::new(&self.sources, &files, &self.owner)?);
            state.present = Loaded { files, credentials: credentials.clone() };
            (self.report)(Update::Credentials(credentials));
            self.warn_of_exposed();
        }
        Ok(())
    }

    /// Warns of secrets that every user of the machine can read.
    fn warn_of_exposed(&self) {
        for path in self.sources.exposed() {
            let path = path.display();
            (self.report)(Update::Warning(format!(
                "every user of this machine can read {path}: take this away (chmod o= {path}), and replace what it holds if \
                 other people have accounts here"
            )));
        }
    }

    /// Warns of files that cannot be used, if two looks found the same: the operator may still be replacing them.
    fn check(&self, state: &mut State, result: Result<(), String>) {
        let failure = result.err();
        let is_lasting = failure.is_some() && failure == state.failure;
        if let Some(reason) = failure.as_ref().filter(|_| is_lasting) {
            let warning = format!("the files with credentials cannot be used, and the earlier ones stay: {reason}");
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
