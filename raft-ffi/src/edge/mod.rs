//! Support code for the FFI boundary: argument validation, handles and result conversion.

pub(crate) mod call;
pub(crate) mod completion;
pub(crate) mod handle;
pub(crate) mod host;
pub(crate) mod live;
pub(crate) mod name_table;
pub(crate) mod request;
pub(crate) mod stride;
pub(crate) mod tsan;
