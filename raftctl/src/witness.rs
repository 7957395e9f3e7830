//! `raftctl witness`: runs witnesses for one or more clusters. Each witness is a separate server, so a failure in one
//! does not affect the others.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_engine::{Config, Log, LogLevel, Server, Settings};
use serde_json::json;

use crate::output::{Exit, Failure, Output, plain};
use crate::reports::level_of;
use crate::signals;

/// The maximum number of bytes read from a settings file.
const MAX_FILE_BYTES: u64 = 1 << 20;
/// How often each witness is checked, and reopened if it has stopped or failed to open.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How often the process checks whether it has received a signal.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(100);
/// A problem that persists for this many election timeouts is considered permanent.
const TIMEOUTS_UNTIL_PERMANENT: u32 = 50;

/// The witness of one cluster.
struct Witness<'a> {
    file: &'a Path,
    /// The cluster's name, or the file's name if the file is invalid.
    name: String,
    /// The server, or the reason why it failed to open.
    server: Result<Server, String>,
    election_timeout: Duration,
    /// The time since which every check has found a problem.
    failing_since: Option<Instant>,
    /// The problem, once it is considered permanent.
    failure: Option<String>,
}

/// Runs the witnesses until a signal arrives. Fails if none of them can be opened at startup, or once all of them have
/// a permanent problem.
pub(crate) fn run(files: &[PathBuf], output: Output) -> Result<Exit, Failure> {
    let is_signaled = signals::shutdown_flag()?;
    let invalid = Vec::from_iter(files.iter().filter_map(|file| Some((file, read(file, output).err()?))));
    if let Some((file, why)) = invalid.first().filter(|_| invalid.len() == files.len()) {
        return Err(Failure::usage(format_args!("{}: {}", plain(file.display()), plain(why))));
    }

    let mut witnesses = Vec::from_iter(files.iter().map(|file| Witness::open(file, output)));
    if witnesses.iter().all(|witness| witness.server.is_err()) {
        return Err(Failure::new("no witness could be started"));
    }

    let mut checked_at = Instant::now();
    while !is_signaled.load(Ordering::Relaxed) {
        if checked_at.elapsed() >= CHECK_INTERVAL {
            check_all(&mut witnesses, output)?;
            checked_at = Instant::now();
        }
        std::thread::sleep(SIGNAL_INTERVAL);
    }

    for witness in witnesses {
        drop(witness.server);
        print(output, &witness.name, LogLevel::Info, "the witness has shut down");
    }
    Ok(Exit::Done)
}

/// Checks and reopens the witnesses. Fails only if all of them have failed, because exiting would also stop the others.
fn check_all(witnesses: &mut [Witness<'_>], output: Output) -> Result<(), Failure> {
    for witness in witnesses.iter_mut() {
        witness.check(output);
        witness.keep_open(output);
    }

    let describe = |witness: &Witness<'_>| Some(plain(format_args!("{}: {}", witness.name, witness.failure.as_ref()?)));
    match witnesses.iter().map(describe).collect::<Option<Vec<_>>>() {
        Some(failures) => {
            Err(Failure::new(format_args!("exiting because no witness can vote\n{}", failures.join("\n"))))
        }
        None => Ok(()),
    }
}

impl<'a> Witness<'a> {
    fn open(file: &'a Path, output: Output) -> Self {
        let (name, server, election_timeout) =
            (String::new(), Err(String::new()), Settings::default().election_timeout);
        let mut witness = Self { file, name, server, election_timeout, failing_since: None, failure: None };
        witness.keep_open(output);
        witness
    }

    /// Reads the settings file and opens the server, unless it is already running. A repeated error is printed only
    /// once.
    fn keep_open(&mut self, output: Output) {
        let earlier = match &self.server {
            Ok(server) if server.status().engine.stopped.is_none() => return,
            // Drop the stopped server first to release its port and data directory.
            _ => std::mem::replace(&mut self.server, Err(String::new())).err(),
        };

        let config = read(self.file, output);
        self.name = config.as_ref().map_or_else(|_| self.file.display().to_string(), |config| config.cluster.clone());
        if let Ok(config) = &config {
            self.election_timeout = config.settings.election_timeout;
        }
        self.server = config.and_then(|config| Server::open(config).map_err(|error| error.to_string()));

        let (level, message) = match &self.server {
            Ok(server) => {
                let status = server.status();
                (LogLevel::Info, format!("the witness is running as server {} at {}", status.engine.id, status.listen))
            }
            Err(reason) if earlier.as_ref() == Some(reason) => return,
            Err(reason) => (LogLevel::Error, format!("cannot start the witness: {reason}")),
        };
        print(output, &self.name, level, &message);
    }

    /// Updates `failure`, and prints it when it first appears.
    fn check(&mut self, output: Output) {
        let problem = match self.server.as_ref().map(Server::status) {
            Ok(status) => status.engine.stopped.map(|why| format!("it has stopped: {why}")).or(status.witness_problem),
            Err(why) => Some(format!("it cannot start: {why}")),
        };
        self.failing_since = problem.as_ref().map(|_| self.failing_since.unwrap_or_else(Instant::now));

        let patience = self.election_timeout * TIMEOUTS_UNTIL_PERMANENT;
        let failure = problem.filter(|_| self.failing_since.is_some_and(|since| since.elapsed() >= patience));
        if let (None, Some(failure)) = (&self.failure, &failure) {
            print(output, &self.name, LogLevel::Error, &format!("the witness cannot vote, because {failure}"));
        }
        self.failure = failure;
    }
}

/// Reads a witness's settings. Errors never quote a line, because it may contain a secret.
fn read(file: &Path, output: Output) -> Result<Config, String> {
    let mut text = String::new();
    File::open(file)
        .and_then(|file| file.take(MAX_FILE_BYTES).read_to_string(&mut text))
        .map_err(|error| error.to_string())?;
    // Some editors begin a file with a byte order mark.
    let text = text.trim_start_matches('\u{feff}');

    let mut settings = Vec::new();
    for (number, line) in
        (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        let (name, value) = line.split_once('=').ok_or(format!("line {number}: expected NAME=VALUE"))?;
        // Either could also be part of a path or a name, and a guess could make the witness start empty.
        if value.split([' ', '\t']).skip(1).any(|word| word.starts_with(['#', ';'])) {
            return Err(format!("line {number}: a comment must be on a line of its own, after a #"));
        }
        if value.trim_start().starts_with(['"', '\'']) {
            return Err(format!("line {number}: write the value without quotes"));
        }
        if let Some((first, ..)) = settings.iter().find(|(_, known, _)| *known == name.trim()) {
            return Err(format!("lines {first} and {number} specify the same setting; remove one"));
        }
        settings.push((number, name.trim(), value.trim()));
    }

    let mut take = |name: &str| match settings.iter().position(|(_, known, value)| *known == name && !value.is_empty())
    {
        Some(at) => Ok(settings.remove(at).2),
        None => Err(format!("missing {name}=...: a witness requires cluster, id, listen and data_dir")),
    };
    let (cluster, id) = (take("cluster")?, take("id")?);
    let mut config = Config::witness(cluster, 0, take("data_dir")?, take("listen")?);
    config.set("id", id).map_err(|error| error.to_string())?;
    for (number, name, value) in settings {
        config.set(name, value).map_err(|error| format!("line {number}: {error}"))?;
    }
    config.check().map_err(|error| error.to_string())?;

    let cluster = config.cluster.clone();
    config.log = Some(Log::new(move |record| print(output, &cluster, record.level, record.message)));
    Ok(config)
}

/// Prints a log message. Write errors are ignored, so that the witness keeps running if its output is closed.
fn print(output: Output, cluster: &str, level: LogLevel, message: &str) {
    let level = level_of(level);
    let json = json!({ "cluster": cluster, "level": level, "message": message });
    _ = output.show(&json, &plain(format_args!("{cluster}: {level}: {message}")));
}
