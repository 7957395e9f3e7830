//! Encodes and decodes structured values for the wire and the disk. This is the only module that uses bincode, which
//! defines the encoding:
//!
//! - an integer has a fixed width and is little-endian;
//! - an option is one byte, then its value;
//! - a sequence, a string or a byte string is a u64 count, then its elements;
//! - an enum is its variant index as a u32, then the fields.
//!
//! Decoding is safe for untrusted input: it enforces a size limit, allocates no more memory than the input can fill,
//! and rejects trailing bytes. This module does not depend on its callers' types.

mod counted;
#[cfg(test)]
mod tests;

use std::cell::Cell;

use bincode::Options;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum input size that [`decode`] accepts, in bytes. Real values are much smaller, because entry payloads do not go
/// through this codec.
pub const MAX_ENCODED_BYTES: usize = 16 << 20;

/// The reason why the input is not a valid encoding of the requested type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CodecError {
    /// The input is larger than [`MAX_ENCODED_BYTES`].
    #[error("{bytes} bytes of structured data exceed the limit of {limit}", limit = MAX_ENCODED_BYTES)]
    TooLong {
        /// The size of the input.
        bytes: usize,
    },
    /// The input ends before the value is complete.
    #[error("unexpected end of input")]
    Truncated,
    /// The input contains extra bytes after the value.
    #[error("{bytes} trailing bytes after the value")]
    TrailingBytes {
        /// The number of trailing bytes.
        bytes: usize,
    },
    /// A sequence claims more elements than the remaining bytes can hold. No memory was allocated for it.
    #[error("a sequence claims {count} elements, but only {remaining} bytes remain")]
    CountBeyondBytes {
        /// The claimed count.
        count: u64,
        /// The number of remaining bytes. Every element occupies at least one.
        remaining: usize,
    },
    /// A value is invalid for its type, such as a bool of 2, an unknown variant or a string that is not UTF-8.
    #[error("{0}")]
    Invalid(String),
}

fn options() -> impl Options + Copy {
    bincode::DefaultOptions::new().with_fixint_encoding().with_little_endian().reject_trailing_bytes()
}

/// Encodes `value`.
///
/// # Panics
/// Panics if the type contains a sequence of unknown length, which cannot be encoded. This is a programming error and
/// does not depend on the value.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    // Most values are small enough to fit in this single allocation.
    let mut bytes = Vec::with_capacity(64);
    encode_into(value, &mut bytes);
    bytes
}

/// Encodes `value`, and appends the result to `bytes`.
///
/// # Panics
/// Panics under the same conditions as [`encode`].
pub fn encode_into<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) {
    options().serialize_into(bytes, value).expect("engine types only contain sequences of known length");
}

/// Decodes a value that takes up all of `bytes`.
///
/// # Errors
/// Fails if `bytes` is not a valid encoding of a `T`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    if bytes.len() > MAX_ENCODED_BYTES {
        return Err(CodecError::TooLong { bytes: bytes.len() });
    }
    decode_own(bytes)
}

/// Decodes a value that this server encoded itself. There is no size limit, because a limit that the writer does not
/// also enforce could make a data directory unusable.
///
/// # Errors
/// See [`decode`].
pub fn decode_own<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match decode_first(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(CodecError::TrailingBytes { bytes: rest.len() }),
    }
}

/// Decodes the value at the start of `bytes`, and returns it with the bytes that follow it. The caller limits the size.
///
/// # Errors
/// Fails if `bytes` does not start with a valid encoding of a `T`.
pub fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), CodecError> {
    let input = counted::Input { rest: Cell::new(bytes), refused: Cell::new(None) };
    let mut inner = bincode::Deserializer::with_bincode_read(counted::Reader { input: &input }, options());
    let result = T::deserialize(counted::Counted::new(&mut inner, &input));

    match result {
        Ok(value) => Ok((value, input.rest.get())),
        Err(error) => Err(decoding_error(&input, error)),
    }
}

/// Translates a bincode error. This function is not generic, so that every decoded type shares one copy of it.
#[cold]
#[inline(never)]
#[allow(clippy::boxed_local, reason = "unboxing the error in the caller would duplicate that code")]
fn decoding_error(input: &counted::Input<'_>, error: bincode::Error) -> CodecError {
    match (input.refused.take(), *error) {
        (Some((count, remaining)), _) => CodecError::CountBeyondBytes { count, remaining },
        (None, bincode::ErrorKind::Io(_)) => CodecError::Truncated,
        (None, other) => CodecError::Invalid(other.to_string()),
    }
}
