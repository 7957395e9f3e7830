//! What the program prints, as text for people or as JSON for scripts, and how it ends.
//!
//! The engine's client has made every text from the network one line without control characters. Other bytes that others
//! choose, such as metadata and names of files, pass through [`plain`].

use std::fmt::{self, Display};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde_json::{Value, json};

/// The exit code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exit {
    Done = 0,
    /// The command failed, or something needs attention.
    Failed = 1,
    Usage = 2,
    /// A group cannot serve, or no server answers.
    Unavailable = 3,
    /// A change may have been made, or may still be made.
    Unknown = 4,
}

/// Why a command did not do its work.
#[derive(Debug)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
}

impl Failure {
    pub(crate) fn new(message: impl Display) -> Self {
        Self { exit: Exit::Failed, message: message.to_string() }
    }

    /// No server can serve.
    pub(crate) fn unavailable(message: impl Display) -> Self {
        Self { exit: Exit::Unavailable, message: message.to_string() }
    }

    /// The outcome of a change is unknown.
    pub(crate) fn unknown(message: impl Display) -> Self {
        Self { exit: Exit::Unknown, message: message.to_string() }
    }

    /// The arguments are wrong.
    pub(crate) fn usage(message: impl Display) -> Self {
        Self { exit: Exit::Usage, message: message.to_string() }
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

/// The standard output and the standard error.
#[derive(Clone, Copy)]
pub(crate) struct Output {
    pub(crate) is_json: bool,
}

impl Output {
    /// Prints a result, in one of its two forms.
    pub(crate) fn show(self, json: &Value, text: &str) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        let written = match self.is_json {
            true => writeln!(out, "{json}"),
            false if text.is_empty() => Ok(()),
            false => writeln!(out, "{}", text.trim_end()),
        };
        written.and_then(|()| out.flush()).map_err(|error| match error.kind() {
            // The reader has enough, as `head` does.
            io::ErrorKind::BrokenPipe => Failure::new(""),
            _ => Failure::new(format_args!("the output was not written: {error}")),
        })
    }

    /// Prints a result, and ends the command without a failure.
    pub(crate) fn finish(self, json: &Value, text: &str) -> Result<Exit, Failure> {
        self.show(json, text).map(|()| Exit::Done)
    }

    /// Tells people something beside the result.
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

/// Writes a file that only its owner can read. It must be new: so it has no other readers, and nothing is lost.
pub(crate) fn write_new(path: &Path, text: &str) -> Result<(), Failure> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| writeln!(file, "{text}").and_then(|()| file.sync_all()));
    written.map_err(|error| Failure::new(format_args!("{} was not made: {error}", plain(path.display()))))
}

/// A text as one line that does not control the terminal: what cannot be printed is escaped.
pub(crate) fn plain(text: impl Display) -> String {
    let escaped = |letter: char| match letter {
        '\'' | '"' | '\\' => letter.to_string(),
        _ => letter.escape_debug().to_string(),
    };
    text.to_string().chars().map(escaped).collect()
}

/// A text as one word of a command that the user may copy into a shell.
pub(crate) fn quoted(text: impl Display) -> String {
    let text = plain(text);
    let is_safe = |letter: char| letter.is_ascii_alphanumeric() || "/.:_-".contains(letter);
    if !text.is_empty() && text.chars().all(is_safe) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Items with commas between them; `-` if there are none.
pub(crate) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "-".into() } else { items.join(", ") }
}

/// Rows with aligned columns. A row may have fewer cells than others.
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

/// The first row of a table, from names with spaces between them.
pub(crate) fn heading(names: &str) -> Vec<String> {
    names.split(' ').map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_controls_the_terminal() {
        assert_eq!(plain("é\x1b[2J\n\u{9b}\u{202e}'"), r"é\u{1b}[2J\n\u{9b}\u{202e}'");
    }

    #[test]
    fn a_word_of_a_command_runs_nothing() {
        assert_eq!(quoted("/var/lib/shop-1"), "/var/lib/shop-1");
        assert_eq!(quoted("a'; $(b)"), r"'a'\''; $(b)'");
    }
}
