//! Fuzz target for log entry payloads. See `crate::fuzz` for the properties that are checked.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::peers::validation::{Before, check_entry};
use crate::apply::Sessions;
use crate::codec;
use crate::stored::BootstrapEntry;
use crate::types::{
    Commands, CommandsBuilder, Configuration, ConsistencyCheck, Entry, EntryKind, Evaluated, LogTime, NewEntry,
    Position, QuorumRecovery,
};

/// Fuzzes an entry received from a peer. `input` is the entry kind followed by the payload. If the entry passes message
/// validation, the session table must be able to process it. Returns whether it passed validation.
pub fn entry(input: &[u8]) -> bool {
    let Some((&kind, payload)) = input.split_first() else { return false };
    let Some(kind) = EntryKind::from_number(kind) else { return false };
    match kind {
        EntryKind::Configuration | EntryKind::Upgrade => check_payload::<Configuration>(payload),
        EntryKind::Recovery => check_payload::<QuorumRecovery>(payload),
        EntryKind::CheckResult => check_payload::<ConsistencyCheck>(payload),
        EntryKind::Commands => check_commands(payload),
        _ => {}
    }

    let payload = Bytes::copy_from_slice(payload);
    let count = Evaluated::read(kind, &payload).map(|evaluated| evaluated.verdicts().count() as u32);
    let engine_entry = NewEntry {
        min_version: 0,
        is_urgent: false,
        count: count.unwrap_or(matches!(kind, EntryKind::Tick | EntryKind::Upgrade).into()),
        ..NewEntry::of_engine(kind, payload.clone())
    };
    let new = NewEntry::proposed(kind, payload).unwrap_or(engine_entry);
    let entry = Entry::numbered(Position { term: 0, index: 1 }, LogTime(0), 0, new);

    if let Ok(read) = BootstrapEntry::read(&entry) {
        // Reading changes nothing but the number of format 1.
        let written = read.to_entry().payload;
        let changes = Vec::from_iter(entry.payload.iter().zip(&written).filter(|(before, after)| before != after));
        assert!(written.len() == entry.payload.len() && matches!(changes[..], [] | [(1, 2)]));
    }
    if check_entry(&Before::default(), 0, &entry).is_err() {
        return false;
    }

    let mut sessions = Sessions::default();
    let (mut admitted, mut changes) = sessions.admit(vec![entry], 0);
    let data: Vec<_> = (0..admitted.len()).map(|at| admitted.command(at).data.to_vec()).collect();
    sessions.keep_replies(&mut admitted, &mut changes, data.len(), |at| Some(data[at][..].into()));
    true
}

fn check_payload<T: Serialize + DeserializeOwned>(payload: &[u8]) {
    if let Ok(value) = codec::decode::<T>(payload) {
        assert_eq!(codec::encode(&value), payload);
    }
}

fn check_commands(payload: &[u8]) {
    let Some(commands) = Commands::read(payload) else { return };
    let mut builder = CommandsBuilder::default();
    for command in commands.iter() {
        builder.push(command.key.as_ref(), &payload[command.range]);
    }
    assert_eq!(builder.into_payload(), payload);
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::endpoint::MemberSpec;
    use crate::types::{
        Change, ClusterId, CommandOutcome, DigestAnswer, GroupId, GroupSettings, HostDigest, Identity, Incarnation,
        Lineage, ServerId, SessionId, SessionKey, Skip, StateDigest, Verdict, WallTime,
    };

    /// Returns a named example of each entry kind.
    pub(crate) fn examples() -> Vec<(&'static str, String, Vec<u8>)> {
        let (cluster, group, identity) = (ClusterId::new("demo").unwrap(), GroupId(7), Identity([0x11; 16]));
        let members = [MemberSpec::new(ServerId(1), "a:1"), MemberSpec::new(ServerId(2), "b:2")];
        let directories = [(ServerId(1), identity), (ServerId(2), Identity([0x22; 16]))];
        let directories =
            BTreeMap::from(directories.map(|(id, identity)| (id, crate::raft::Directory::plain(identity))));
        let first = BootstrapEntry::new(&cluster, group, &members, &GroupSettings::default(), &directories, 0);
        let stable = first.configuration().clone();
        let change = Change { target: stable.members[..1].to_vec(), added: vec![ServerId(2)], deadline: LogTime(9) };
        let joint = Configuration { outgoing_voters: vec![ServerId(1)], change: Some(change), ..stable.clone() };

        let recovery = QuorumRecovery {
            configuration: stable,
            cluster,
            group,
            identity,
            incarnation: Incarnation { number: 6, nonce: 7, mac: [8; 16] },
            options: Default::default(),
            former_lineage: Lineage([0xaa; 32]),
            former_configuration: joint.clone(),
            former_term: 4,
            kept: Position { term: 4, index: 12 },
            kept_revision: 0,
            dropped: 0,
            committed: 11,
        };

        let digest = |byte| StateDigest { host: HostDigest([byte; 32]), sessions: 5 };
        let check_result = ConsistencyCheck {
            index: 15,
            majority: Some(digest(1)),
            chosen: None,
            replicas: vec![
                (ServerId(1), DigestAnswer::Given(digest(1))),
                (ServerId(2), DigestAnswer::Given(digest(2))),
                (ServerId(3), DigestAnswer::Missing),
            ],
        };

        let mut commands = CommandsBuilder::default();
        commands.push(None, b"hello");
        commands.push(Some(&SessionKey { session: SessionId(9), sequence: 7, lowest_outstanding: 5 }), b"again");
        commands.push(None, b"");
        let commands = commands.into_payload();

        let outcomes = [Some(CommandOutcome::Applied), None, Some(CommandOutcome::Rejected(7))];
        let verdicts = outcomes.map(|outcome| Verdict { outcome, result: 0..2, effect: 2..outcome.map_or(2, |_| 5) });
        let evaluated = |proposed| Evaluated::encode(proposed, &verdicts, b"okset", usize::MAX).remove(0).payload;

        let session = || SessionId(9).payload();
        let skipping = Skip::entry(0, WallTime(9_000)).unwrap().payload;
        let example = |name, kind, payload: Bytes| ("entry", name, [&[kind as u8][..], &payload].concat());
        [
            (EntryKind::BootstrapEntry, first.to_entry().payload),
            (EntryKind::NoOp, Bytes::new()),
            (EntryKind::Configuration, codec::encode(&joint).into()),
            (EntryKind::Commands, commands.clone()),
            (EntryKind::SessionOpen, Bytes::new()),
            (EntryKind::SessionRenewal, session()),
            (EntryKind::SessionClose, session()),
            (EntryKind::Recovery, codec::encode(&recovery).into()),
            (EntryKind::DigestRequest, Bytes::new()),
            (EntryKind::CheckResult, codec::encode(&check_result).into()),
            (EntryKind::Tick, Bytes::new()),
            (EntryKind::Upgrade, codec::encode(&joint).into()),
            (EntryKind::Deletion, Bytes::new()),
            (EntryKind::Effects, evaluated(Some(&commands))),
            (EntryKind::TickEffects, evaluated(None)),
            (EntryKind::EffectPart, Bytes::from_static(b"part\x02\0\0\0\x01\0\0\0")),
        ]
        .map(|(kind, payload)| example(format!("{kind:?}"), kind, payload))
        .into_iter()
        .chain([example("SkippingNoOp".into(), EntryKind::NoOp, skipping)])
        .collect()
    }
}
