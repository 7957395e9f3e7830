//! Sanitizes untrusted text for display in logs and on terminals.

/// Whether `text` is safe to embed in a line of output, meaning that it contains no line breaks, control characters or
/// bidirectional formatting characters.
pub fn is_plain(text: &str) -> bool {
    !text.contains(is_deceptive)
}

/// Replaces the characters that [`is_plain`] forbids.
pub(crate) fn to_plain(text: String) -> String {
    if is_plain(&text) { text } else { text.replace(is_deceptive, "\u{fffd}") }
}

/// Like [`to_plain`], but keeps line breaks, as in a stack trace. Further lines are marked so that they cannot pass for
/// log records of their own.
pub fn to_log_lines(text: &str) -> String {
    Vec::from_iter(text.lines().map(|line| to_plain(line.replace('\t', "    ")))).join("\n  | ")
}

/// Uses a fixed list that is independent of the Unicode version, because all servers must agree on the result.
fn is_deceptive(character: char) -> bool {
    let is_separator = matches!(character, '\u{2028}' | '\u{2029}');
    let changes_order =
        matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || is_separator || changes_order
}

/// Maximum length of text sent over the network, in bytes.
const MAX_TEXT_BYTES: usize = 1 << 10;

/// Truncates `text` to at most [`MAX_TEXT_BYTES`], at a character boundary.
pub(crate) fn cut(text: &str) -> &str {
    truncated(text, MAX_TEXT_BYTES)
}

/// Truncates `text` to at most `max_bytes` bytes, at a character boundary.
pub fn truncated(text: &str, max_bytes: usize) -> &str {
    (0..=max_bytes.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// Sanitizes text received from a peer, and truncates it in case the peer did not.
pub(crate) fn received(mut text: String) -> String {
    text.truncate(cut(&text).len());
    to_plain(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_in_a_log_record_cannot_start_another_or_control_a_terminal() {
        assert_eq!(to_log_lines("a\r\nERROR b\r\x1b[2J\n"), "a\n  | ERROR b\u{fffd}\u{fffd}[2J");
    }

    #[test]
    fn receiver_also_truncates_long_text() {
        assert_eq!(received("é".repeat(2_000)), "é".repeat(512));
    }
}
