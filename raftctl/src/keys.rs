//! `raftctl get`, `put`, `delete`, `holder` and `watch PREFIX`: a client of coordination. These use the client channel and its
//! credentials, and never the port or the secret of the servers.

use std::io::{self, Read};
use std::time::Duration;

use raft_coordination::{Client, Error, Item, Op, Settings};
use serde_json::{Value, json};

use crate::arguments::{Channel, Keys, Target};
use crate::output::{Exit, Failure, Output, plain};

/// How long a call may take without `--timeout`: longer than an election.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn keys(target: &Target, command: Keys, output: Output) -> Result<Exit, Failure> {
    let txn = |channel: &Channel, ops: &[Op]| {
        connect(target, channel)?.txn(ops, target.timeout.unwrap_or(TIMEOUT)).map_err(failure)
    };
    let write = |channel: &Channel, key: &str, if_revision: Option<u64>, op: Op| {
        let condition = if_revision.map(|revision| Op::IfRevision { key: key.into(), revision });
        let revision = txn(channel, &Vec::from_iter(condition.into_iter().chain([op])))?.revision;
        output.finish(&json!({ "revision": revision }), &format!("revision {revision}"))
    };
    match command {
        Keys::Get { key, prefix: true, channel } => {
            let answer = txn(&channel, &[Op::List { prefix: key }])?;
            let items: Vec<_> = answer.items.iter().map(as_json).collect();
            let lines: Vec<_> =
                answer.items.iter().map(|item| format!("{} {}", plain(&item.key), text(item))).collect();
            output.finish(&json!({ "revision": answer.revision, "items": items }), &lines.join("\n"))
        }
        Keys::Get { key, prefix: false, channel } => {
            let missing = Failure::new(format_args!("{key:?} does not exist"));
            let item = txn(&channel, &[Op::Get { key }])?.items.pop().ok_or(missing)?;
            output.finish(&as_json(&item), &text(&item))
        }
        Keys::Holder { name, channel } => {
            let (client, timeout) = (connect(target, &channel)?, target.timeout.unwrap_or(TIMEOUT));
            let Some(lock) = client.get(&name, timeout).map_err(failure)?.filter(|item| item.is_lock) else {
                return Err(Failure::new(match recovery_wait(&client, timeout)? {
                    (_, 0) => format!("{name:?} has no holder"),
                    (_, wait_ms) => format!(
                        "{name:?} has no holder. The group was recovered, and gives no lock for {wait_ms} ms more at most. If \
                         no old holder runs, recover it again with `raftctl recover --holders-gone`"
                    ),
                }));
            };
            output.finish(&as_json(&lock), &format!("{} (token {})", text(&lock), lock.lease))
        }
        Keys::Put { key, value, if_revision, channel } => {
            let value = value.map_or_else(standard_input, |value| Ok(value.into_bytes()))?.into();
            write(&channel, &key, if_revision, Op::Put { key: key.clone(), value, lease: 0 })
        }
        Keys::Delete { key, if_revision, channel } => {
            write(&channel, &key, if_revision, Op::Delete { key: key.clone() })
        }
    }
}

/// Prints the changes after a revision, or from now on, until the reader has enough.
pub(crate) fn watch(
    target: &Target,
    channel: &Channel,
    prefix: &str,
    after: Option<u64>,
    output: Output,
) -> Result<Exit, Failure> {
    let (client, timeout) = (connect(target, channel)?, target.timeout.unwrap_or(TIMEOUT));
    let present = client.txn(&[], timeout).map_err(failure)?.revision;
    let mut watch = client.watch(prefix, after.unwrap_or(present));
    loop {
        let changes = match watch.next(timeout) {
            Err(Error::Unavailable(reason)) => {
                output.note(format_args!("no member serves, so the watch waits: {}", plain(reason)));
                continue;
            }
            changes => changes.map_err(failure)?,
        };
        for change in changes {
            let (revision, key) = (change.revision, plain(&change.key));
            let line = match change.is_deleted {
                true => format!("{revision} delete {key}"),
                false => format!("{revision} put {key} {}", text(&change)),
            };
            output.show(&as_json(&change), &line)?;
        }
    }
}

fn connect(target: &Target, channel: &Channel) -> Result<Client, Failure> {
    let Some(cluster) = target.cluster.as_ref().filter(|_| !channel.client_address.is_empty()) else {
        return Err(Failure::usage(
            "give --client-address HOST:PORT, which is the client_listen of a member, and --cluster NAME; and \
             --client-secret-file FILE if the channel has a secret",
        ));
    };
    let mut settings = Settings::default();
    for (name, value) in [
        ("client_secret_file", &channel.client_secret_file),
        ("client_tls_ca", &channel.client_tls_ca),
        ("client_tls_certificate", &channel.client_tls_certificate),
        ("client_tls_key", &channel.client_tls_key),
        ("client_tls_identity", &target.tls_identity),
        ("client_plaintext", &target.plaintext),
    ] {
        value.iter().try_for_each(|value| settings.set(name, value)).map_err(failure)?;
    }
    let client = Client::connect(cluster, &channel.client_address, &settings).map_err(failure)?;
    // The address chooses the group. Group 1 is the default, so the user may not have named it.
    if target.group != 1 {
        let (served, _) = recovery_wait(&client, target.timeout.unwrap_or(TIMEOUT))?;
        if served != target.group {
            let wanted = target.group;
            return Err(Failure::usage(format_args!(
                "--client-address leads to group {served}, and not to group {wanted}"
            )));
        }
    }
    Ok(client)
}

/// The group that a client reaches, and for how many milliseconds it gives no lease. The metrics tell both.
fn recovery_wait(client: &Client, timeout: Duration) -> Result<(u64, u64), Failure> {
    let text = client.metrics(timeout).map_err(failure)?;
    let read = |line: &str| {
        let (group, value) = line.strip_prefix("raft_coordination_recovery_wait_ms{group=\"")?.split_once("\"} ")?;
        group.parse().ok().zip(value.parse().ok())
    };
    text.lines().find_map(read).ok_or_else(|| Failure::new("the member has other metrics: use its version of raftctl"))
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Invalid(_) | Error::Setting(_) => Failure::usage(plain(error)),
        Error::Unavailable(_) => Failure::unavailable(plain(error)),
        Error::OutcomeUnknown(_) => {
            Failure::unknown(format_args!("the change may have been made or not: {}", plain(error)))
        }
        _ => error.into(),
    }
}

fn standard_input() -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    // One byte more than the limit is enough to be refused.
    io::stdin().take(Op::MAX_TRANSACTION_BYTES as u64 + 1).read_to_end(&mut value).map(|_| value)
}

/// A value as one line that does not control the terminal.
fn text(item: &Item) -> String {
    str::from_utf8(&item.value).map_or_else(|_| item.value.escape_ascii().to_string(), plain)
}

fn as_json(item: &Item) -> Value {
    let Item { key, value, revision, created, lease, is_lock, is_deleted, .. } = item;
    let value = str::from_utf8(value).map_or_else(|_| json!(value[..]), |text| json!(text));
    json!({
        "key": key, "value": value, "revision": revision, "created": created, "lease": lease, "lock": is_lock,
        "deleted": is_deleted,
    })
}
