//! `raftctl log`, and the preview of `raftctl recover --before`.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::time::{Duration, SystemTime};

use raft_engine::GroupId;
use raft_engine::offline::{self, CommandOutcome, HistoryRecord, HistoryRecordKind};
use serde::Serialize;

use crate::arguments::{Decoding, LogOptions};
use crate::keys::TextOrBytes;
use crate::output::{Exit, Failure, Output, plain, quoted, unwritable};

/// Commands are shortened to this many characters, except in JSON.
const MAX_COMMAND_CHARS: usize = 200;

/// The number of discarded commands that a preview lists.
const PREVIEW_RECORDS: usize = 10;

/// Python commands that are nested more deeply than this are not decoded.
const MAX_DEPTH: usize = 256;

/// Says where the history starts, and why, if that is later than it should be.
fn start_of_history(log: &offline::History) -> String {
    let start = format!("starts at revision {}", log.earliest_revision());
    match log.gap() {
        Some(file) => format!("{start}, because {file} is truncated or corrupt, or a file after it is missing"),
        None => start,
    }
}

pub(crate) fn log(options: &LogOptions, group: GroupId, output: Output) -> Result<Exit, Failure> {
    let LogOptions { directory, from, to, since, until, last, decode } = options;
    let log = offline::read_history(directory, group, from.unwrap_or(0))?;
    let start = format!("the history of group {group} in this directory {}", start_of_history(&log));
    output.note(&start);
    let (is_complete, earliest) = (log.is_complete(), log.earliest_revision());
    let mut wants_earlier = match from {
        Some(from) => *from < earliest,
        None => to.is_some_and(|to| to < earliest) || since.is_none() && log.gap().is_some(),
    };
    let mut unchecked_since = since.filter(|_| from.is_none());

    // If reading fails, dropping the buffer prints the records before the failure.
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    if !output.is_json {
        writeln!(out, "{}", line("REVISION", "TIME", "CLIENT", "COMMAND")).map_err(unwritable)?;
    }
    let mut show = |record: &HistoryRecord| {
        let written = match output.is_json {
            true => serde_json::to_writer(&mut out, &JsonRecord::new(record, *decode)).map_err(io::Error::from),
            false => out.write_all(record_line(record, *decode).trim_end().as_bytes()),
        };
        written.and_then(|()| out.write_all(b"\n")).map_err(unwritable)
    };

    let mut latest = VecDeque::new();
    for record in log {
        let record = record?;
        wants_earlier |= unchecked_since.take().is_some_and(|since| since < time(&record));
        if to.is_some_and(|to| record.revision > to) {
            break;
        }

        let is_in_time = since.is_none_or(|at| at <= time(&record)) && until.is_none_or(|at| time(&record) < at);
        match last {
            _ if !is_in_time || Some(record.revision) < *from => {}
            None => show(&record)?,
            Some(count) => {
                latest.push_back(record);
                latest.drain(..latest.len().saturating_sub(*count));
            }
        }
    }
    latest.iter().try_for_each(show)?;
    out.flush().map_err(unwritable)?;

    // The gap is irrelevant if the requested number of commands follows it.
    if wants_earlier && !is_complete && last.is_none_or(|count| latest.len() < count) {
        return Err(Failure::new(format_args!("earlier commands are missing: {start}")));
    }
    Ok(Exit::Done)
}

/// Describes what a recovery to just before `revision` would discard, and what the server would replay.
pub(crate) fn preview(directory: &Path, group: GroupId, revision: u64, decode: Decoding) -> Result<String, Failure> {
    let log = offline::read_history(directory, group, revision)?;
    let start = start_of_history(&log);

    // Until the revision is reached, `listed` holds the earlier records of the current entry.
    let (mut listed, mut count, mut last, mut is_found) = (Vec::<HistoryRecord>::new(), 0, None, false);
    // The reader starts at the snapshot that the recovery uses, so the replay starts with the same records.
    let (mut replay_start, mut problem) = (None, String::new());
    for record in log {
        let record = match record {
            Ok(record) => record,
            Err(error) if is_found => {
                problem = format!("Everything after these is discarded too, but cannot be listed: {}\n", plain(error));
                break;
            }
            Err(error) => return Err(error.into()),
        };

        if record.kind != HistoryRecordKind::Recovery {
            replay_start.get_or_insert_with(|| (record.revision, known_time(&record)));
        }
        if !is_found && listed.last().is_some_and(|earlier| earlier.position != record.position) {
            (listed, count) = (Vec::new(), 0);
        }
        is_found |= record.revision == revision && record.kind != HistoryRecordKind::Recovery;
        (count, last) = (count + 1, Some(time(&record)));
        if listed.len() < PREVIEW_RECORDS || record.revision == revision {
            listed.push(record);
        }
    }

    let (Some(first), Some(last), true) = (listed.first(), last, is_found) else {
        return Err(Failure::new(format_args!(
            "group {group} has no command with revision {revision} in {}, whose history {start}. If you already \
             recovered to this point, the command is gone and nothing is left to do. Otherwise, check the revision \
             with `raftctl log`, try the directory of another member, or restore a backup",
            quoted(directory.display())
        )));
    };

    let (begin, end) = (format_time(time(first)), format_time(last));
    let commands = if count == 1 { "command" } else { "commands" };
    let mut text = format!("This recovery DISCARDS {count} {commands} of group {group}, from {begin} to {end}:\n\n");
    for record in &listed {
        let _ = writeln!(text, "  {}", record_line(record, decode));
    }
    if count > listed.len() {
        let command = format!("raftctl log {} --group {group} --from {}", quoted(directory.display()), first.revision);
        let _ = writeln!(text, "  and {} more; `{command}` lists all", count - listed.len());
    }

    text += "\n";
    if first.revision < revision {
        let _ = writeln!(text, "That includes the earlier commands that share a log entry with revision {revision}.");
    }
    if first.kind == HistoryRecordKind::Tick {
        text += "The timers of this tick are still due afterward, so all timers stay paused until you resume them.\n";
    }
    text += &problem;
    text += &match replay_start.filter(|(start, _)| *start < first.revision) {
        Some((start, time)) => format!(
            "The recovered server replays the log from revision {start}{}. Unless your commands run on the leader, as \
             those of a replicated object do, it needs a build that applies them as they were originally applied.\n\n",
            time.map_or(String::new(), |time| format!(" ({time})"))
        ),
        None => "The recovered server does not need to replay any commands.\n\n".into(),
    };
    Ok(text)
}

fn time(record: &HistoryRecord) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_nanos(record.wall_time.0)
}

/// Formats the time of a record. A group does not have a wall time until its first command.
fn known_time(record: &HistoryRecord) -> Option<String> {
    (record.wall_time.0 > 0).then(|| format_time(time(record)))
}

fn format_time(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

fn line(revision: &str, time: &str, client: &str, command: &str) -> String {
    format!("{revision:16}  {time:24}  {client:9}  {command}")
}

fn record_line(record: &HistoryRecord, decode: Decoding) -> String {
    let mut text = match record.kind {
        HistoryRecordKind::Command => String::new(),
        kind => format!("[{}] ", kind_name(kind)),
    };
    if !record.is_committed {
        text += "[not known to be committed] ";
    }

    text += &start_of(&record.data, decoded(record, decode));
    match &record.evaluated {
        Some((CommandOutcome::Rejected(code), reason)) => {
            _ = write!(text, " => rejected ({code}): {}", start_of(reason, None))
        }
        Some((_, result)) if !result.is_empty() => {
            let value = matches!(decode, Decoding::Python).then(|| python_value(result)).flatten();
            _ = write!(text, " => {}", start_of(result, value.map(|value| value.to_string())));
        }
        _ => {}
    }

    let client = record.client.as_ref().map_or("-".into(), plain);
    line(&record.revision.to_string(), known_time(record).as_deref().unwrap_or("-"), &client, &text)
}

/// Escapes and shortens a command or a result.
fn start_of(data: &[u8], decoded: Option<String>) -> String {
    let text = decoded.map_or_else(|| data[..data.len().min(MAX_COMMAND_CHARS + 1)].escape_ascii().to_string(), plain);
    match text.char_indices().nth(MAX_COMMAND_CHARS) {
        Some((end, _)) => format!("{}... ({} bytes)", &text[..end], data.len()),
        None => text,
    }
}

/// A line of `raftctl log --json`.
#[derive(Serialize)]
struct JsonRecord<'a> {
    revision: u64,
    time: Option<String>,
    client: Option<&'a str>,
    kind: &'static str,
    committed: bool,
    term: u64,
    index: u64,
    data: TextOrBytes<'a>,
    decoded: Option<String>,
    #[serde(flatten)]
    evaluated: Option<JsonOutcome<'a>>,
}

/// The additional fields of a command that ran on the leader.
#[derive(Serialize)]
struct JsonOutcome<'a> {
    result: TextOrBytes<'a>,
    rejection_code: Option<i32>,
}

impl<'a> JsonRecord<'a> {
    fn new(record: &'a HistoryRecord, decode: Decoding) -> Self {
        let evaluated = record.evaluated.as_ref().map(|(outcome, result)| JsonOutcome {
            result: TextOrBytes(result),
            rejection_code: if let CommandOutcome::Rejected(code) = outcome { Some(*code) } else { None },
        });
        Self {
            revision: record.revision,
            time: known_time(record),
            client: record.client.as_deref(),
            kind: kind_name(record.kind),
            committed: record.is_committed,
            term: record.position.term,
            index: record.position.index,
            data: TextOrBytes(&record.data),
            decoded: decoded(record, decode),
            evaluated,
        }
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn kind_name(kind: HistoryRecordKind) -> &'static str {
    match kind {
        HistoryRecordKind::Command => "command",
        HistoryRecordKind::Duplicate => "duplicate",
        HistoryRecordKind::Skipped => "skipped",
        HistoryRecordKind::Tick => "tick",
        HistoryRecordKind::Upgrade => "upgrade",
        HistoryRecordKind::Recovery => "recovery",
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

/// Decodes a command, or returns `None` if it is not in the selected format.
fn decoded(record: &HistoryRecord, decode: Decoding) -> Option<String> {
    match decode {
        Decoding::Bytes => None,
        Decoding::Python => python_call(&record.data),
        Decoding::Coordination => raft_coordination::describe_command(&record.data),
    }
}

/// Formats a command of a replicated Python object, which is a MessagePack array of a name, a version, arguments and
/// optionally their names and types.
fn python_call(data: &[u8]) -> Option<String> {
    let envelope = python_value(data)?;
    let [name, _version, arguments, ..] = &envelope.as_array()?[..] else { return None };
    if let Some(own) = name.as_str().filter(|name| name.starts_with('.')) {
        return Some(format!("{own}(...)")); // The package's own commands have long arguments.
    }
    let arguments: Vec<_> = arguments.as_array()?.iter().map(ToString::to_string).collect();
    Some(format!("{}({})", name.as_str()?, arguments.join(", ")))
}

fn python_value(mut data: &[u8]) -> Option<rmpv::Value> {
    rmpv::decode::read_value_with_max_depth(&mut data, MAX_DEPTH).ok().filter(|_| data.is_empty())
}
