//! Encodes and decodes structured values, for the wire and the disk. The encoding is that of bincode, which only this
//! module uses:
//!
//! - an integer has a fixed width and is little-endian;
//! - an option is one byte, then its value;
//! - a sequence, a string or a byte string is a u64 count, then its elements;
//! - an enum is the u32 number of its variant, then the fields.
//!
//! Decoding is safe for untrusted bytes: it has a limit, allocates no more memory than these bytes can fill, and
//! refuses bytes that follow the value. This module does not know the types of its callers.

mod counted;
#[cfg(test)]
mod tests;

use std::cell::Cell;

use bincode::Options;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The longest encoding that [`decode`] accepts, in bytes. Real values are much shorter, because payloads of entries
/// are not encoded here.
pub const MAX_ENCODED_BYTES: usize = 16 << 20;

/// Why bytes are not an encoding of the requested type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CodecError {
    /// There are more bytes than [`MAX_ENCODED_BYTES`].
    #[error("{bytes} bytes of structured data are more than the limit of {limit}", limit = MAX_ENCODED_BYTES)]
    TooLong {
        /// How many bytes there are.
        bytes: usize,
    },
    /// The bytes end before the value does.
    #[error("the bytes end before the value does")]
    Truncated,
    /// The value ends before the bytes do.
    #[error("{bytes} bytes follow the value")]
    TrailingBytes {
        /// How many bytes follow.
        bytes: usize,
    },
    /// A sequence claims more elements than the remaining bytes can hold. No memory was allocated for it.
    #[error("a sequence claims {count} elements where {remaining} bytes remain")]
    CountBeyondBytes {
        /// The claimed count.
        count: u64,
        /// The number of bytes that remain. Every element takes at least one.
        remaining: usize,
    },
    /// A value is invalid for its type: a bool of 2, an unknown variant, text that is not UTF-8.
    #[error("{0}")]
    Invalid(String),
}

fn options() -> impl Options + Copy {
    bincode::DefaultOptions::new().with_fixint_encoding().with_little_endian().reject_trailing_bytes()
}

/// Encodes `value`.
///
/// # Panics
/// The type cannot be encoded, because it has a sequence of unknown length. That is a defect of the program, whatever
/// the value.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    // Most values are short: one piece of memory holds them.
    let mut bytes = Vec::with_capacity(64);
    encode_into(value, &mut bytes);
    bytes
}

/// Encodes `value`, and appends the result to `bytes`.
///
/// # Panics
/// As [`encode`].
pub fn encode_into<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) {
    options().serialize_into(bytes, value).expect("the engine's types have sequences of known length only");
}

/// Decodes a value that takes up all of `bytes`.
///
/// # Errors
/// `bytes` are not an encoding of a `T`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    if bytes.len() > MAX_ENCODED_BYTES {
        return Err(CodecError::TooLong { bytes: bytes.len() });
    }
    decode_own(bytes)
}

/// Decodes a value that this server encoded itself, of any length. A limit here that the writer does not have would make a
/// data directory unusable.
///
/// # Errors
/// As [`decode`].
pub fn decode_own<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    let input = counted::Input { rest: Cell::new(bytes), refused: Cell::new(None) };
    let mut inner = bincode::Deserializer::with_bincode_read(counted::Reader { input: &input }, options());
    let result = T::deserialize(counted::Counted::new(&mut inner, &input));
    match result {
        Ok(value) => match input.rest.get().len() {
            0 => Ok(value),
            bytes => Err(CodecError::TrailingBytes { bytes }),
        },
        Err(error) => Err(match (input.refused.take(), *error) {
            (Some((count, remaining)), _) => CodecError::CountBeyondBytes { count, remaining },
            (None, bincode::ErrorKind::Io(_)) => CodecError::Truncated,
            (None, other) => CodecError::Invalid(other.to_string()),
        }),
    }
}
