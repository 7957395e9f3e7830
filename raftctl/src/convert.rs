//! The `convert` command, which makes the data directories of 1.0.0-rc.1 usable.

use std::path::{Path, PathBuf};

use raft_engine::offline;
use raft_engine::service::UNCONVERTED_DATA_NAME;
use serde_json::{Value, json};

use crate::backups::is_backup;
use crate::output::{Exit, Failure, Output, plain, quoted};

/// Converts the directories in order, and stops at the first one that fails.
pub(crate) fn convert(paths: &[PathBuf], output: Output) -> Result<Exit, Failure> {
    let mut results = Vec::new();
    for path in paths {
        let (original, text) = convert_one(path)?;
        let original = original.map(|original| plain(original.display()));
        results.push(json!({ "directory": plain(path.display()), "original": original }));
        if !output.is_json {
            output.show(&Value::Null, &text)?;
        }
    }
    output.finish(&json!({ "directories": results }), "")
}

/// Returns where the original files are, if the directory had to be converted, and a description of the result.
fn convert_one(path: &Path) -> Result<(Option<PathBuf>, String), Failure> {
    let shown = quoted(path.display());
    if is_backup(path) {
        return Ok((None, format!("{shown} is not a directory. Backups of every release are restored as they are.")));
    }
    if !offline::convert(path).map_err(|error| Failure::new(plain(error)))? {
        return Ok((None, format!("{shown} does not need to be converted.")));
    }

    let original = path.join(UNCONVERTED_DATA_NAME);
    let text =
        format!("Converted {shown}. Once the cluster is healthy, you can delete {}.", quoted(original.display()));
    Ok((Some(original), text))
}
