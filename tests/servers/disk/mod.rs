//! Servers and their files.

mod bad_blocks;
mod file_limit;
mod files;
mod recovery;
