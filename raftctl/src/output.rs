//! Text and JSON output, and exit codes.
//!
//! The engine's operator client already reduces every string from the network to a single line without control
//! characters. Other untrusted input, such as metadata and file names, must pass through [`plain`].

use std::fmt::{self, Display};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use raft_engine::CheckResult;
use raft_engine::{Configuration, ServerId};
use serde_json::{Value, json};

/// The exit code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exit {
    Done = 0,
    /// The command failed, or something needs attention.
    Failed = 1,
    Usage = 2,
    /// The group cannot serve requests, or no server responded.
    Unavailable = 3,
    /// The outcome is unknown: the change may have been applied, or may still be applied.
    Unknown = 4,
}

/// A command's error message and exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
}

impl Failure {
    pub(crate) fn new(message: impl Display) -> Self {
        Self { exit: Exit::Failed, message: message.to_string() }
    }

    /// No server is available.
    pub(crate) fn unavailable(message: impl Display) -> Self {
        Self { exit: Exit::Unavailable, message: message.to_string() }
    }

    /// The outcome of a change is unknown.
    pub(crate) fn unknown(message: impl Display) -> Self {
        Self { exit: Exit::Unknown, message: message.to_string() }
    }

    /// The arguments are invalid.
    pub(crate) fn usage(message: impl Display) -> Self {
        Self { exit: Exit::Usage, message: message.to_string() }
    }

    /// Changes the message, but not the exit code.
    pub(crate) fn reworded(self, reword: impl FnOnce(String) -> String) -> Self {
        Self { message: reword(self.message), ..self }
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(plain(error))
    }
}

/// Writes to standard output and standard error in the selected format.
#[derive(Clone, Copy)]
pub(crate) struct Output {
    pub(crate) is_json: bool,
}

impl Output {
    /// Prints a result as either JSON or text.
    pub(crate) fn show(self, json: &Value, text: &str) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        let written = if self.is_json {
            writeln!(out, "{json}")
        } else if text.is_empty() {
            Ok(())
        } else {
            writeln!(out, "{}", text.trim_end())
        };

        written.and_then(|()| out.flush()).map_err(unwritable)
    }

    /// Prints a result and returns the exit code for success.
    pub(crate) fn finish(self, json: &Value, text: &str) -> Result<Exit, Failure> {
        self.show(json, text).map(|()| Exit::Done)
    }

    /// Prints a note to standard error, except in JSON mode.
    pub(crate) fn note(self, text: impl Display) {
        if !self.is_json {
            let _ = writeln!(io::stderr(), "raftctl: {text}");
        }
    }

    pub(crate) fn fail(self, Failure { exit, message }: &Failure) -> Exit {
        if !message.is_empty() {
            self.note(message.trim_end());
            let _ = self.show(&json!({ "error": message }), "");
        }
        *exit
    }
}

/// Describes a failure to write to standard output.
pub(crate) fn unwritable(error: io::Error) -> Failure {
    match error.kind() {
        // The reader closed the pipe, as `head` does, so exit without a message.
        io::ErrorKind::BrokenPipe => Failure::new(""),
        _ => Failure::new(format_args!("cannot write the output: {error}")),
    }
}

/// Creates a file that only its owner can read. The file must not exist, which ensures that nobody else has it open and
/// that nothing is overwritten.
pub(crate) fn write_new(path: &Path, text: &str) -> Result<(), Failure> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| writeln!(file, "{text}").and_then(|()| file.sync_all()));
    written.map_err(|error| Failure::new(format_args!("cannot create {}: {error}", plain(path.display()))))
}

/// Formats text as a single line that is safe to print to a terminal, by escaping unprintable characters.
pub(crate) fn plain(text: impl Display) -> String {
    let mut escaped = String::new();
    for letter in text.to_string().chars() {
        match letter {
            ' '..='~' => escaped.push(letter),
            _ => escaped.extend(letter.escape_debug()),
        }
    }
    escaped
}

/// Quotes text as a single shell word, for commands that the user may copy and run.
pub(crate) fn quoted(text: impl Display) -> String {
    let text = plain(text);
    let is_safe = |letter: char| letter.is_ascii_alphanumeric() || "/.:_-".contains(letter);
    if !text.is_empty() && text.chars().all(is_safe) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Joins items with commas. Returns `-` if there are none.
pub(crate) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "-".into() } else { items.join(", ") }
}

/// Formats rows with aligned columns. Rows may have different numbers of cells.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column| rows.iter().filter_map(|row| row.get(column)).map(|cell: &String| cell.chars().count()).max();
    let widths: Vec<_> = (0..columns).filter_map(width).collect();
    let line = |row: &Vec<String>| {
        let cells: Vec<_> = row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}")).collect();
        format!("{}\n", cells.join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// Builds a table's header row from space-separated names.
pub(crate) fn heading(names: &str) -> Vec<String> {
    names.split(' ').map(str::to_owned).collect()
}

/// Returns the name of a consistency check's result, as used in text and JSON output.
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn check_result_name(result: CheckResult) -> &'static str {
    match result {
        CheckResult::Agreed => "agreed",
        CheckResult::Diverged => "diverged",
        CheckResult::Split => "split",
        CheckResult::Undecided => "undecided",
        _ => unreachable!("the lint ensures that every variant is matched"),
    }
}

/// Adds the name of a named member wherever the text mentions "server ID", because generated IDs are hard to recognize.
/// This works on finished text so that it also covers the messages that come from the servers.
pub(crate) fn with_names(text: &str, configuration: Option<&Configuration>) -> String {
    let mut named = String::new();
    for (position, part) in text.split("server ").enumerate() {
        if position == 0 {
            named += part;
            continue;
        }

        let (digits, rest) = part.split_at(part.find(|next: char| !next.is_ascii_digit()).unwrap_or(part.len()));
        let name = digits.parse().ok().and_then(|id| configuration?.member(ServerId(id))?.name);
        named += &match name {
            Some(name) => format!("server {digits} ({name}){rest}"),
            None => format!("server {part}"),
        };
    }
    named
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_escapes_control_characters() {
        assert_eq!(plain("é\x1b[2J\n\u{9b}\u{202e}'"), r"é\u{1b}[2J\n\u{9b}\u{202e}'");
    }

    #[test]
    fn quoted_prevents_shell_injection() {
        assert_eq!(quoted("/var/lib/shop-1"), "/var/lib/shop-1");
        assert_eq!(quoted("a'; $(b)"), r"'a'\''; $(b)'");
    }
}
