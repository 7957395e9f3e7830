//! Memory for writes past the page cache. Its address is a multiple of [`LogData::ALIGNMENT`], as these writes need.

use raft_proto::types::LogData;

use crate::os::sys::LargePage;

/// Longer writes get a large page.
const SMALL_BYTES: usize = 12 << 10;

/// Aligned bytes of a fixed length.
#[derive(Default)]
pub(super) struct AlignedBytes {
    /// The whole allocation. The aligned bytes begin at `start`.
    allocation: Vec<u8>,
    start: usize,
    length: usize,
}

impl AlignedBytes {
    /// So many zeros.
    pub(super) fn zeroed(length: usize) -> Self {
        let allocation = vec![0; length + LogData::ALIGNMENT];
        let start = allocation.as_ptr().align_offset(LogData::ALIGNMENT);
        Self { allocation, start, length }
    }

    /// The first `length` bytes.
    pub(super) fn first(&mut self, length: usize) -> &mut [u8] {
        &mut self.allocation[self.start..][..length]
    }
}

/// Where the bytes of a log write are put together. The next write uses the memory again.
#[derive(Default)]
pub(super) struct WriteMemory {
    page: Option<LargePage>,
    /// For writes that are much shorter or longer than a large page.
    other: AlignedBytes,
}

impl WriteMemory {
    /// Puts the bytes together.
    pub(super) fn fill(&mut self, data: &LogData) -> &[u8] {
        let length = data.length();
        let page = if (SMALL_BYTES + 1..=LargePage::BYTES).contains(&length) {
            self.page = self.page.take().or_else(LargePage::new);
            self.page.as_mut()
        } else {
            None
        };
        let buffer = match page {
            Some(page) => page.first(length),
            None => {
                if self.other.length < length {
                    self.other = AlignedBytes::zeroed(length.max(SMALL_BYTES));
                }
                self.other.first(length)
            }
        };
        data.write_to(buffer);
        buffer
    }

    /// Releases what only a long write needed.
    pub(super) fn shrink(&mut self) {
        if self.other.length > SMALL_BYTES {
            self.other = AlignedBytes::default();
        }
    }
}
