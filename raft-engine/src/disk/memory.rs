//! Buffers aligned to [`LogData::ALIGNMENT`], as direct I/O requires.

use raft_proto::types::{BLANK, LogData};

use crate::os::sys::LargePage;

/// Writes above this size use a large page.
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
    /// Allocates `length` zeroed bytes.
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

/// The reusable buffer in which log writes are assembled.
#[derive(Default)]
pub(super) struct WriteMemory {
    page: Option<LargePage>,
    /// Used for writes that are much smaller than a large page or do not fit in one.
    other: AlignedBytes,
}

impl WriteMemory {
    /// Copies `data` into a contiguous, aligned buffer.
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

    /// Frees memory that was allocated for an unusually large write.
    pub(super) fn shrink(&mut self) {
        if self.other.length > SMALL_BYTES {
            self.other = AlignedBytes::default();
        }
    }
}

/// The source from which new segments are filled. A large page makes that faster on the virtual disk on which it was
/// measured, probably because the kernel passes a contiguous buffer to the device in one piece.
#[derive(Default)]
pub(super) struct BlankMemory {
    page: Option<LargePage>,
    other: AlignedBytes,
    /// How much of the buffer in use is blank.
    blank_bytes: usize,
}

impl BlankMemory {
    /// Returns `length` aligned [`BLANK`] bytes, in a large page if that is preferred and available.
    pub(super) fn get(&mut self, length: usize, prefers_page: bool) -> &[u8] {
        if prefers_page && self.page.is_none() {
            (self.page, self.blank_bytes) = (LargePage::new(), 0);
        }
        if self.page.is_none() && self.other.length < length {
            (self.other, self.blank_bytes) = (AlignedBytes::zeroed(length), 0);
        }

        let bytes = self.page.as_mut().map_or_else(|| self.other.first(length), |page| page.first(length));
        bytes[self.blank_bytes.min(length)..].fill(BLANK);
        self.blank_bytes = self.blank_bytes.max(length);
        bytes
    }
}
