//! Texts for people that one server sends to another.

use crate::types::to_plain;

/// The longest text that is sent, in bytes.
const MAX_TEXT_BYTES: usize = 1 << 10;

/// The first [`MAX_TEXT_BYTES`] of `text`, cut at a character.
pub(super) fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}

/// A peer's text, as people may read it. The peer may not have cut it.
pub(super) fn received(mut text: String) -> String {
    text.truncate(cut(&text).len());
    to_plain(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_also_by_its_receiver() {
        assert_eq!(received("é".repeat(2_000)), "é".repeat(512));
    }
}
