//! A key and its value, in shared memory.

use triomphe::ThinArc;

/// Takes the place of the length of a key that does not fit in one byte, and is followed by that length.
const LONG_KEY: u8 = u8::MAX;

/// A key and its value, after the length of the key. The entries of a list have an empty key.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Holds this entry, and any that were restored together with it.
    block: ThinArc<(), u8>,
    start: u32,
    end: u32,
}

impl Entry {
    pub(crate) fn new(key: &[u8], value: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(1 + key.len() + value.len());
        let end = append(&mut bytes, key, value);
        Self { block: ThinArc::from_header_and_slice((), &bytes), start: 0, end }
    }

    /// Creates entries that share one allocation, which saves its overhead but is freed only with the last of them.
    pub(crate) fn many<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Vec<Self> {
        let mut bytes = Vec::new();
        let ends = Vec::from_iter(pairs.map(|(key, value)| append(&mut bytes, key, value)));
        let block = ThinArc::from_header_and_slice((), &bytes);
        let starts = std::iter::once(&0).chain(&ends);
        starts.zip(&ends).map(|(&start, &end)| Self { block: block.clone(), start, end }).collect()
    }

    fn bytes(&self) -> &[u8] {
        &self.block.slice[self.start as usize..self.end as usize]
    }

    fn parts(&self) -> (&[u8], &[u8]) {
        let (&length, rest) = self.bytes().split_first().expect("`append` wrote the length");
        if length != LONG_KEY {
            return rest.split_at(length.into());
        }
        let (length, rest) = rest.split_first_chunk().expect("`append` wrote the length");
        rest.split_at(u64::from_le_bytes(*length) as usize)
    }

    /// Returns the key.
    pub fn key(&self) -> &[u8] {
        self.parts().0
    }

    /// Returns the value.
    pub fn value(&self) -> &[u8] {
        self.parts().1
    }

    /// Returns what this entry adds to the digest, which makes the layout of an entry part of the log format.
    pub(crate) fn checksum(&self) -> u64 {
        crc32c::crc32c(self.bytes()).into()
    }
}

impl Eq for Entry {}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.bytes(), other.bytes()) || self.bytes() == other.bytes()
    }
}

/// Encodes an entry, and returns where it ends.
fn append(bytes: &mut Vec<u8>, key: &[u8], value: &[u8]) -> u32 {
    let length = u8::try_from(key.len()).unwrap_or(LONG_KEY);
    bytes.push(length);
    if length == LONG_KEY {
        bytes.extend((key.len() as u64).to_le_bytes());
    }
    bytes.extend_from_slice(key);
    bytes.extend_from_slice(value);
    u32::try_from(bytes.len()).expect("an entry is smaller than 4 GiB")
}
