//! Servers and their files.

#[cfg(target_os = "linux")]
mod bad_blocks;
mod deleted;
mod file_limit;
mod files;
mod recovery;
