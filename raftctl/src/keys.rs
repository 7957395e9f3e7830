//! The coordination client commands: `raftctl kv`, `holder` and `unlock`. They use the client port and client
//! credentials, never the peer port or the cluster secret.

use std::io::{self, Read};
use std::time::Duration;

use raft_coordination::{Error, Item, Kv, LeaseState, LockState, Op};
use raft_engine::{ClientConfig, GroupId};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::arguments::{ClientPort, Keys, Locks, Target};
use crate::output::{Exit, Failure, Output, plain};

/// The default request timeout, which is long enough to outlast an election.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn keys(target: &Target, command: Keys, output: Output) -> Result<Exit, Failure> {
    let timeout = target.timeout.unwrap_or(TIMEOUT);
    let txn = |port: &ClientPort, ops: &[Op]| connect(target, port)?.txn(ops, timeout).map_err(failure);
    let write = |port: &ClientPort, key: &str, if_revision: Option<u64>, op: Op| {
        let condition = if_revision.map(|revision| Op::IfRevision { key: key.into(), revision });
        let revision = txn(port, &Vec::from_iter(condition.into_iter().chain([op])))?.revision;
        output.finish(&json!({ "revision": revision }), &format!("revision {revision}"))
    };

    match command {
        Keys::Get { key, prefix: true, start_after, limit, port } => {
            let list =
                Op::List { prefix: key, start_after: start_after.unwrap_or_default(), limit: limit.unwrap_or(0) };
            let answer = txn(&port, &[list])?;
            let items: Vec<_> = answer.items.iter().map(as_json).collect();
            let lines: Vec<_> =
                answer.items.iter().map(|item| format!("{} {}", plain(&item.key), text(&item.value))).collect();
            output.finish(&json!({ "revision": answer.revision, "items": items }), &lines.join("\n"))
        }
        Keys::Get { key, prefix: false, port, .. } => {
            let missing = Failure::new(format_args!("{key:?} does not exist"));
            let item = txn(&port, &[Op::Get { key }])?.items.pop().ok_or(missing)?;
            output.finish(&as_json(&item), &text(&item.value))
        }
        Keys::Put { key, value, if_revision, keep_lease, port } => {
            let (name, value) =
                (key.clone(), value.map_or_else(standard_input, |value| Ok(value.into_bytes()))?.into());
            let put = if keep_lease { Op::PutKeepingLease { key, value } } else { Op::Put { key, value, lease: 0 } };
            write(&port, &name, if_revision, put)
        }
        Keys::Delete { key, if_revision, port } => write(&port, &key, if_revision, Op::Delete { key: key.clone() }),
        Keys::Watch { prefix, after, port } => watch(target, &port, &prefix, after, output),
    }
}

pub(crate) fn locks(target: &Target, command: Locks, output: Output) -> Result<Exit, Failure> {
    let timeout = target.timeout.unwrap_or(TIMEOUT);
    match command {
        Locks::Holder { name, port } => {
            let (lock, holder) = held(&connect(target, &port)?, &name, timeout)?;
            show_lock(&lock, &holder, output)
        }
        Locks::Unlock { name, token, now, port } => {
            let client = connect(target, &port)?;
            let (_, holder) = held(&client, &name, timeout)?;
            if holder.id != token {
                return Err(Failure::new(format_args!("{name:?} is held with token {}, not {token}", holder.id)));
            }

            client.revoke(token, now, timeout).map_err(failure)?;
            let left = if now { Duration::ZERO } else { holder.ttl };
            let text =
                if now { "the lock was released".into() } else { format!("the lock expires within {}", seconds(left)) };
            output.finish(&json!({ "token": token, "ends_within_ms": left.as_millis() as u64 }), &text)
        }
    }
}

/// Prints the changes after the given revision (by default, the current one) until standard output is closed.
fn watch(
    target: &Target,
    port: &ClientPort,
    prefix: &str,
    after: Option<u64>,
    output: Output,
) -> Result<Exit, Failure> {
    let (client, timeout) = (connect(target, port)?, target.timeout.unwrap_or(TIMEOUT));
    let current = client.txn(&[], timeout).map_err(failure)?.revision;
    let mut watch = client.watch(prefix, after.unwrap_or(current));

    loop {
        let changes = match watch.next(timeout) {
            Err(Error::Unavailable(reason)) => {
                output.note(format_args!("the watch is waiting because no member is available: {}", plain(reason)));
                continue;
            }
            changes => changes.map_err(failure)?,
        };

        for change in changes {
            let (revision, key) = (change.revision, plain(&change.key));
            let line = if change.is_deleted {
                format!("{revision} delete {key}")
            } else {
                format!("{revision} put {key} {}", text(&change.value))
            };
            output.show(&as_json(&change), &line)?;
        }
    }
}

fn connect(target: &Target, port: &ClientPort) -> Result<Kv, Failure> {
    let Some(cluster) = target.cluster.as_ref().filter(|_| !port.client_address.is_empty()) else {
        return Err(Failure::usage(
            "specify --client-address HOST:PORT (a member's client_listen address) and --cluster NAME, plus \
             --client-credentials-file FILE if the client port has a secret",
        ));
    };

    let mut config = ClientConfig::new(cluster, &port.client_address);
    config.group = GroupId(target.group);
    // Credentials files and certificates already contain a client name.
    let name =
        (port.client_credentials_file.is_none() && port.client_tls_certificate.is_none()).then(|| "operator".into());
    for (name, value) in [
        ("credentials_file", &port.client_credentials_file),
        ("tls_ca", &port.client_tls_ca),
        ("tls_certificate", &port.client_tls_certificate),
        ("tls_key", &port.client_tls_key),
        ("tls_identity", &target.tls_identity),
        ("plaintext", &target.plaintext),
        ("name", &name),
    ] {
        value.iter().try_for_each(|value| config.set(name, value)).map_err(|error| Failure::usage(plain(error)))?;
    }

    Kv::connect(config).map_err(failure)
}

/// Returns a lock and its holder, or a failure that explains why the lock is not held.
fn held(client: &Kv, name: &str, timeout: Duration) -> Result<(LockState, LeaseState), Failure> {
    let mut lock = client.lock_state(name, timeout).map_err(failure)?;
    match (lock.holder.take(), lock.recovery_wait) {
        (Some(holder), _) => Ok((lock, holder)),
        (None, Some(wait)) => Err(Failure::new(format_args!(
            "{name:?} has no holder. The group was recovered and will not grant locks for up to {} ms more. If no \
             previous holder is running, you can skip the wait by recovering again with \
             `raftctl recover --holders-gone`",
            wait.as_millis()
        ))),
        (None, None) if lock.waiter_count == 0 => Err(Failure::new(format_args!("{name:?} has no holder"))),
        (None, None) => Err(Failure::new(format_args!(
            "{name:?} has no holder: the first of {} waiters is next in line",
            lock.waiter_count
        ))),
    }
}

fn show_lock(lock: &LockState, holder: &LeaseState, output: Output) -> Result<Exit, Failure> {
    let client =
        |lease: &LeaseState| lease.client.as_ref().map_or("a member".into(), |name| format!("client {}", plain(name)));
    let revoked = if holder.is_revoked { "; revoked, expires at its deadline" } else { "" };
    let mut lines = vec![
        format!("{} (token {})", text(&lock.value), holder.id),
        format!("held by {} for {}; ttl {}{revoked}", client(holder), seconds(holder.age), seconds(holder.ttl)),
    ];
    lines.extend((1..).zip(&lock.waiters).map(|(position, waiter)| {
        format!("waiter {position}: {}, waiting for {}", client(waiter), seconds(waiter.age))
    }));
    let more = lock.waiter_count.saturating_sub(lock.waiters.len() as u64);
    lines.extend((more > 0).then(|| format!("and {more} more waiters")));

    let waiters =
        lock.waiters.iter().map(|waiter| json!({ "client": waiter.client, "age_ms": waiter.age.as_millis() as u64 }));
    let json = json!({
        "value": TextOrBytes(&lock.value), "token": holder.id, "client": holder.client,
        "age_ms": holder.age.as_millis() as u64, "ttl_ms": holder.ttl.as_millis() as u64, "revoked": holder.is_revoked,
        "waiters": Vec::from_iter(waiters), "waiter_count": lock.waiter_count,
    });
    output.finish(&json, &lines.join("\n"))
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Invalid(_) | Error::Setting(_) => Failure::usage(plain(error)),
        Error::Unavailable(_) => Failure::unavailable(plain(error)),
        Error::OutcomeUnknown(_) => {
            Failure::unknown(format_args!("the change may or may not take effect: {}", plain(error)))
        }
        _ => error.into(),
    }
}

fn standard_input() -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    // Reading one byte past the limit is enough for an oversized value to be rejected.
    io::stdin().take(Op::MAX_TRANSACTION_BYTES as u64 + 1).read_to_end(&mut value).map(|_| value)
}

/// Formats a value as a single line with control characters escaped.
fn text(value: &[u8]) -> String {
    str::from_utf8(value).map_or_else(|_| value.escape_ascii().to_string(), plain)
}

/// Serializes as a string if the bytes are valid UTF-8, and as an array of numbers otherwise.
pub(crate) struct TextOrBytes<'a>(pub(crate) &'a [u8]);

impl Serialize for TextOrBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(self.0) {
            Ok(text) => text.serialize(serializer),
            Err(_) => self.0.serialize(serializer),
        }
    }
}

fn as_json(item: &Item) -> Value {
    let Item { key, value, revision, created, lease, is_lock, is_deleted, .. } = item;
    let value = TextOrBytes(value);
    json!({
        "key": key, "value": value, "revision": revision, "created": created, "lease": lease, "lock": is_lock,
        "deleted": is_deleted,
    })
}
