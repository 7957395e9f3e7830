//! `raftctl secret`.

use std::path::Path;

use serde_json::json;

use crate::output::{Exit, Failure, Output, write_new};

pub(crate) fn secret(file: Option<&Path>, output: Output) -> Result<Exit, Failure> {
    let secret = raft_engine::generate_secret()?;
    let Some(file) = file else { return output.finish(&json!({ "secret": secret }), &secret) };
    write_new(file, &secret)?;
    output.finish(&json!({ "file": file.to_string_lossy() }), "")
}
