//! Leases, which bound how long a lock or a claim outlives its holder. They are here, and not in Python, so that the
//! leader renews them without the GIL.
//!
//! A lease expires under the same rule as one of `raft-coordination`. Its TTL must have elapsed both in log time, which
//! can jump, and on the leader's own clock, measured from when that server applied the last renewal. The leader records
//! its progress while a holder is silent, so that a restart does not begin the countdown again.

use std::time::Instant;

use bincode::Options;
use serde::{Deserialize, Serialize};

use crate::draft::Draft;
use crate::effect::{Raw, Write, codec};
use crate::entry::Entry;
use crate::state::{Stamp, State};
use crate::table::Table;
use crate::tree::Tree;

/// The table of leases, by big-endian token.
pub(crate) const LEASES: &str = ".leases";
/// A sorted table whose keys are the time at which a lease is next checked, followed by its token.
pub(crate) const AGENDA: &str = ".due.leases";

/// The minimum interval between two checks of a lease, in nanoseconds.
const MIN_CHECK_INTERVAL: u64 = 5_000_000;
/// A silent lease is first checked after half of its TTL, and then this many times per TTL.
const CHECKS_PER_TTL: u64 = 10;

/// A lease. Its token is the revision of the command that granted it. Times are log times, in nanoseconds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lease {
    /// The table that has the lock or the claim.
    pub table: String,
    /// A random number that the holder chose before it knew the token.
    pub owner: u64,
    /// How long the lease lasts after a renewal.
    pub ttl: u64,
    /// The revision of the grant or of the last renewal.
    pub renewed: u64,
    /// When the TTL elapses.
    pub until: u64,
    /// When the lease is next checked.
    pub due: u64,
    /// How much of the TTL the leader's own clock had not measured yet, when the lease was last written.
    pub left: u64,
}

fn decode(entry: &Entry) -> Option<(u64, Lease)> {
    Some((u64::from_be_bytes(entry.key().try_into().ok()?), codec().deserialize(entry.value()).ok()?))
}

fn agenda_key(token: u64, lease: &Lease) -> Vec<u8> {
    [lease.due.to_be_bytes(), token.to_be_bytes()].concat()
}

/// When this process applied the last renewal or check of each lease. It is not part of the replicated state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ages(Tree<Age>);

#[derive(Clone, Copy, Debug)]
struct Age {
    token: u64,
    /// The lease's `renewed` and `left`.
    written: (u64, u64),
    applied_at: Instant,
}

impl Ages {
    /// Counts every lease as written now.
    pub(crate) fn restored(leases: Option<&Table>, now: Instant) -> Self {
        let mut ages = Self::default();
        leases.iter().flat_map(|table| table.range(0..table.count())).for_each(|entry| ages.written(entry, now));
        ages
    }

    fn find(&self, token: u64) -> (usize, Option<Age>) {
        let (index, next) = self.0.seek(|age| age.token < token);
        (index, next.copied().filter(|age| age.token == token))
    }

    pub(crate) fn written(&mut self, entry: &Entry, applied_at: Instant) {
        let Some((token, Lease { renewed, left, .. })) = decode(entry) else { return };
        let written = (renewed, left);
        match self.find(token) {
            (_, Some(age)) if age.written == written => {}
            (index, Some(_)) => _ = self.0.replace(index, Age { token, written, applied_at }),
            (index, None) => self.0.insert(index, Age { token, written, applied_at }),
        }
    }

    pub(crate) fn removed(&mut self, entry: &Entry) {
        if let Some((index, Some(_))) = decode(entry).map(|(token, _)| self.find(token)) {
            self.0.remove(index);
        }
    }
}

impl State {
    /// Returns a lease, unless it has ended.
    pub fn lease(&self, token: u64) -> Option<Lease> {
        Some(decode(self.table(LEASES)?.get(&token.to_be_bytes())?)?.1)
    }

    /// Returns all leases with their tokens.
    pub fn leases(&self) -> impl Iterator<Item = (u64, Lease)> {
        self.table(LEASES).into_iter().flat_map(|table| table.range(0..table.count())).filter_map(decode)
    }

    fn first_due(&self, log_time: u64) -> Option<(u64, Lease)> {
        let token = u64::from_be_bytes(*self.table(AGENDA)?.range(0..1).next()?.key().last_chunk()?);
        Some((token, self.lease(token).filter(|lease| lease.due <= log_time)?))
    }
}

impl Draft {
    fn write_lease(&mut self, write: &Write<'_>) {
        self.write(write).expect("only this module writes the tables of leases");
    }

    /// Adds or replaces a lease.
    pub fn put_lease(&mut self, token: u64, lease: &Lease) {
        if let Some(old) = self.state().lease(token) {
            self.write_lease(&Write::Remove { table: AGENDA, key: Raw(&agenda_key(token, &old)) });
        }
        let encoded = codec().serialize(lease).expect("a lease can be encoded");
        self.write_lease(&Write::Put { table: LEASES, key: Raw(&token.to_be_bytes()), value: Raw(&encoded) });
        self.write_lease(&Write::PutSorted { table: AGENDA, key: Raw(&agenda_key(token, lease)), value: Raw(&[]) });
    }

    /// Removes a lease, and returns it.
    pub fn end_lease(&mut self, token: u64) -> Option<Lease> {
        let lease = self.state().lease(token)?;
        self.write_lease(&Write::Remove { table: AGENDA, key: Raw(&agenda_key(token, &lease)) });
        self.write_lease(&Write::Remove { table: LEASES, key: Raw(&token.to_be_bytes()) });
        Some(lease)
    }

    /// Runs a [`Renewal`], and returns its result.
    pub fn renew(&mut self, renewal: &Renewal, stamp: Stamp) -> Vec<u8> {
        let mut ended = Vec::new();
        for &token in &renewal.0 {
            match self.state().lease(token).filter(|lease| token != 0 && lease.ttl > 0) {
                Some(lease) => {
                    let until = stamp.log_time.saturating_add(lease.ttl);
                    let (renewed, due) = (stamp.revision, until - lease.ttl / 2);
                    self.put_lease(token, &Lease { renewed, until, due, left: lease.ttl, ..lease });
                }
                None => ended.push(token),
            }
        }
        encode_tokens(Vec::new(), &ended)
    }

    /// Returns a lease that has expired, which the caller must end. Any other that is due is checked again
    /// later. `now` is `None` if there is no other clock than the log time.
    pub fn next_expired(&mut self, log_time: u64, now: Option<Instant>) -> Option<u64> {
        loop {
            let (token, lease) = self.state().first_due(log_time)?;
            let elapsed = now.zip(self.state().ages.find(token).1).map(|(now, age)| now.duration_since(age.applied_at));
            let left = elapsed.map_or(0, |it| lease.left.saturating_sub(it.as_nanos().try_into().unwrap_or(u64::MAX)));
            let wait = left.max(lease.until.saturating_sub(log_time));
            if wait == 0 {
                return Some(token);
            }
            let wait = if left > 0 { wait.min(lease.ttl / CHECKS_PER_TTL) } else { wait };
            self.put_lease(token, &Lease { due: log_time.saturating_add(wait.max(MIN_CHECK_INTERVAL)), left, ..lease });
        }
    }
}

/// The command that renews the leases with these tokens, and whose result lists those that it has not renewed. The
/// lease 0, with which a recovered group waits for earlier holders, cannot be renewed, nor can one that a recovery
/// has revoked by setting its TTL to 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Renewal(pub Vec<u64>);

impl Renewal {
    /// The start of the call `[".renew", 1, tokens]` in MessagePack.
    const START: &[u8] = b"\x93\xa6.renew\x01";

    /// Encodes the command.
    pub fn encode(&self) -> Vec<u8> {
        encode_tokens(Self::START.to_vec(), &self.0)
    }

    /// Decodes the command, or returns `None` for any other.
    pub fn decode(command: &[u8]) -> Option<Self> {
        Self::refused_in(command.strip_prefix(Self::START)?).map(Self)
    }

    /// Decodes the result.
    pub fn refused_in(mut result: &[u8]) -> Option<Vec<u64>> {
        let count = rmp::decode::read_array_len(&mut result).ok()?;
        (0..count).map(|_| rmp::decode::read_int(&mut result).ok()).collect()
    }
}

fn encode_tokens(mut bytes: Vec<u8>, tokens: &[u64]) -> Vec<u8> {
    let count = u32::try_from(tokens.len()).expect("a command is smaller than 4 GiB");
    rmp::encode::write_array_len(&mut bytes, count).expect("a vector can be written");
    for &token in tokens {
        rmp::encode::write_uint(&mut bytes, token).expect("a vector can be written");
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::time::Duration;

    use super::*;
    use crate::{MAGIC, Observer, Snapshot};

    const TTL: u64 = 1_000_000_000;
    const TOKEN: u64 = 7;

    /// Applies what `change` writes, at the time `now`.
    fn run<R>(state: &mut State, now: Instant, change: impl FnOnce(&mut Draft) -> R) -> R {
        let mut draft = Draft::new(state.clone(), now);
        let result = change(&mut draft);
        state.apply(draft.commit(None), Stamp::default(), now, &mut Observer::of_nothing()).unwrap();
        result
    }

    #[allow(clippy::disallowed_methods, reason = "an `Instant` has no other source")]
    fn granted() -> (State, Instant) {
        let (mut state, now) = (State::default(), Instant::now());
        let lease = Lease { table: "lock".into(), owner: 1, ttl: TTL, renewed: TOKEN, until: TTL, due: TTL, left: TTL };
        run(&mut state, now, |draft| draft.put_lease(TOKEN, &lease));
        (state, now)
    }

    fn expired(state: &mut State, log_time: u64, now: Instant) -> Option<u64> {
        run(state, now, |draft| draft.next_expired(log_time, Some(now)))
    }

    #[test]
    fn a_lease_expires_only_once_its_ttl_has_elapsed_on_both_clocks() {
        let (mut state, start) = granted();
        assert_eq!(expired(&mut state.clone(), TTL - 1, start + Duration::from_secs(60)), None);
        assert_eq!(expired(&mut state, 50 * TTL, start + Duration::from_millis(600)), None);
        assert_eq!(state.deadline()[0], Some(50 * TTL + TTL / 10));
        assert_eq!(expired(&mut state, 51 * TTL, start + Duration::from_secs(1)), Some(TOKEN));
    }

    #[test]
    fn a_renewal_restarts_both_clocks_and_reports_ended_leases() {
        let (mut state, start) = granted();
        let renewal = Renewal::decode(&Renewal(vec![TOKEN, u64::MAX]).encode()).unwrap();
        let stamp = Stamp { revision: 8, log_time: TTL / 2, wall_time: 0 };
        let result = run(&mut state, start + Duration::from_secs(5), |draft| draft.renew(&renewal, stamp));

        assert_eq!(Renewal::refused_in(&result), Some(vec![u64::MAX]));
        assert_eq!(state.deadline()[0], Some(TTL));
        assert_eq!(expired(&mut state, 9 * TTL, start + Duration::from_millis(5_999)), None);
        run(&mut state, start, |draft| draft.end_lease(TOKEN));
        assert_eq!((state.deadline()[0], state.ages.0.len()), (None, 0));
    }

    #[test]
    fn a_restored_lease_resumes_from_its_last_check() {
        let ((mut state, start), mut snapshot) = (granted(), Vec::new());
        assert_eq!(expired(&mut state, TTL, start + Duration::from_millis(700)), None);
        Snapshot::new(state).read_to_end(&mut snapshot).unwrap();
        let mut restored = State::restore(&snapshot[MAGIC.len()..], start + Duration::from_secs(60)).unwrap();
        assert_eq!(expired(&mut restored.clone(), 99 * TTL, start + Duration::from_millis(60_299)), None);
        assert_eq!(expired(&mut restored, 99 * TTL, start + Duration::from_millis(60_300)), Some(TOKEN));
    }
}
