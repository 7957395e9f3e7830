//! `raftctl secret` and `raftctl credentials`.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use raft_engine::Permissions;
use serde_json::json;

use crate::arguments::Target;
use crate::output::{Exit, Failure, Output, plain, write_new};

/// The maximum number of bytes read from a secret file.
const MAX_FILE_BYTES: u64 = 1 << 20;

pub(crate) fn secret(file: Option<&Path>, output: Output) -> Result<Exit, Failure> {
    print_or_save("secret", &raft_engine::generate_secret()?, file, output)
}

pub(crate) fn credentials(
    target: &Target,
    name: &str,
    permissions: &Permissions,
    secret_file: &Path,
    file: Option<&Path>,
    output: Output,
) -> Result<Exit, Failure> {
    let cluster = target.cluster.as_ref().ok_or_else(|| Failure::usage("specify --cluster NAME"))?;

    let mut secrets = String::new();
    // Keep the file name out of the error, in case the user passed the secret itself by mistake.
    let read = File::open(secret_file).and_then(|file| file.take(MAX_FILE_BYTES).read_to_string(&mut secrets));
    read.map_err(|error| Failure::usage(format_args!("cannot read --client-secret-file: {error}")))?;

    let issued = raft_engine::issue_credentials(cluster, &secrets, name, permissions);
    print_or_save("credentials", issued.map_err(|why| Failure::usage(plain(why)))?.trim_end(), file, output)
}

fn print_or_save(what: &str, text: &str, file: Option<&Path>, output: Output) -> Result<Exit, Failure> {
    let Some(file) = file else { return output.finish(&json!({ what: text }), text) };
    write_new(file, text)?;
    output.finish(&json!({ "file": file.to_string_lossy() }), "")
}
