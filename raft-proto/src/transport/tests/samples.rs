//! Sample values and hex helpers for the tests that pin an encoding.

use crate::types::{
    Configuration, GroupSettings, Identity, LogTime, Member, MemberRole, Position, Priority, ServerId, SnapshotMeta,
};

/// Encodes bytes as hex.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes hex digits, ignoring spaces.
pub(crate) fn from_hex(digits: &str) -> Vec<u8> {
    let digits = digits.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

/// Member `id`. Its priority and the bytes of its identity are `id * 0x11`.
pub(crate) fn member(id: u8, role: MemberRole, address: &str, metadata: &[u8]) -> Member {
    let voter = Member::voter(ServerId(id.into()), Identity([id * 0x11; 16]), address.to_owned());
    Member { role, priority: Priority(id * 0x11), metadata: metadata.to_vec(), ..voter }
}

pub(crate) fn configuration() -> Configuration {
    Configuration {
        members: vec![member(1, MemberRole::Voter, "a:1", &[0xc1]), member(2, MemberRole::Learner, "b:2", &[])],
        outgoing_voters: vec![ServerId(1)],
        removed: vec![ServerId(9)],
        vacancies: Vec::new(),
        versions: Default::default(),
        change: None,
        settings: GroupSettings::default(),
    }
}

pub(crate) fn snapshot_meta() -> SnapshotMeta {
    SnapshotMeta {
        position: Position { term: 5, index: 90 },
        log_time: LogTime(77),
        last_revision: 66,
        configuration: Box::new(configuration()),
        configuration_index: 4,
        file_bytes: 4096,
        file_crc: 0x0102_0304,
        hashes_end: 512,
    }
}
