//! Tests that the exact encoding of every type is stable, and that no input makes the codec allocate more memory than
//! its length justifies.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use crate::codec::{CodecError, MAX_ENCODED_BYTES, decode, encode};
use crate::transport::tests::samples;
use crate::types::{
    Change, ClusterId, Configuration, ConsistencyCheck, DigestAnswer, EntryKind, GroupId, GroupSettings, HardState,
    HostDigest, Identity, Incarnation, Lineage, LogTime, MemberRole, Position, ServerId, SnapshotMeta, StateDigest,
};
use serde::{Deserialize, Serialize};

fn configuration() -> Configuration {
    Configuration {
        change: Some(Change {
            target: vec![samples::member(2, MemberRole::Voter, "b:2", &[])],
            added: vec![ServerId(2)],
            deadline: LogTime(9),
        }),
        settings: GroupSettings {
            lease: Duration::from_nanos(5),
            session_expiry: Duration::from_nanos(6),
            max_sessions: 7,
            session_reply_bytes: 8,
        },
        ..samples::configuration()
    }
}

/// Asserts that `value` encodes to `hex` and decodes back to the same value.
fn assert_encoding<T: Serialize + for<'a> Deserialize<'a> + PartialEq + Debug>(value: &T, hex: &str) {
    let bytes = encode(value);
    assert_eq!(samples::hex(&bytes), hex.replace(' ', ""), "{value:?}");
    assert_eq!(&decode::<T>(&bytes).unwrap(), value);
}

#[test]
fn the_encoding_of_every_type_is_fixed() {
    let members = "0200000000000000 \
        0100000000000000 00000000 11 11111111111111111111111111111111 0300000000000000 613a31 0100000000000000 c1 00 00 \
        0200000000000000 01000000 22 22222222222222222222222222222222 0300000000000000 623a32 0000000000000000 00 00 \
        0100000000000000 0100000000000000 \
        0100000000000000 0900000000000000 \
        0000000000000000 \
        01 0100000000000000 \
        0200000000000000 00000000 22 22222222222222222222222222222222 0300000000000000 623a32 0000000000000000 00 00 \
        0100000000000000 0200000000000000 0900000000000000 \
        0500000000000000 0600000000000000 07000000 08000000 \
        0200 00000000 00";
    assert_encoding(&configuration(), members);

    let meta = SnapshotMeta { configuration: configuration().into(), ..samples::snapshot_meta() };
    let around = "0500000000000000 5a00000000000000 4d00000000000000 4200000000000000 {} 0400000000000000 \
        0010000000000000 04030201 0002000000000000";
    assert_encoding(&meta, &around.replace("{}", members));

    assert_encoding(&HardState { term: 3, vote: Some(ServerId(2)) }, "0300000000000000 01 0200000000000000");
    assert_encoding(&HardState { term: 3, vote: None }, "0300000000000000 00");
    assert_encoding(
        &Incarnation { number: 6, nonce: 0x00ab_cdef, mac: [7; 16] },
        "0600000000000000 efcdab0000000000 07070707070707070707070707070707",
    );
    assert_encoding(&ClusterId::new("demo").unwrap(), "0400000000000000 64656d6f");
    assert_encoding(&Position { term: 3, index: 12 }, "0300000000000000 0c00000000000000");
    assert_encoding(&Lineage([7; 32]), &"07".repeat(32));
    assert_encoding(&Identity([9; 16]), &"09".repeat(16));
    assert_encoding(&GroupId(0x0102), "0201000000000000");
    assert_encoding(&LogTime(1), "0100000000000000");
    assert_encoding(&MemberRole::Learner, "01000000");
    assert_encoding(&EntryKind::Commands, "03000000");

    let digest = StateDigest { host: HostDigest([0xdd; 32]), sessions: 0x0102_0304 };
    let given = format!("{}04030201", "dd".repeat(32));
    let check = ConsistencyCheck {
        index: 15,
        majority: Some(digest),
        replicas: vec![
            (ServerId(1), DigestAnswer::Given(digest)),
            (ServerId(2), DigestAnswer::Unable),
            (ServerId(3), DigestAnswer::Missing),
        ],
        chosen: Some(ServerId(1)),
    };
    let replicas = "0100000000000000 00000000 {} 0200000000000000 01000000 0300000000000000 02000000";
    let replicas = replicas.replace("{}", &given);
    assert_encoding(&check, &format!("0f00000000000000 01 {given} 0300000000000000 {replicas} 01 0100000000000000"));
}

#[test]
fn a_count_that_the_input_cannot_hold_is_rejected() {
    // An element has at least one byte, so a valid count is at most the number of remaining bytes.
    let mut bytes = encode(&vec![1_u16, 2, 3]);
    bytes[..8].copy_from_slice(&7_u64.to_le_bytes());
    assert_eq!(decode::<Vec<u16>>(&bytes), Err(CodecError::CountBeyondBytes { count: 7, remaining: 6 }));
    bytes[..8].copy_from_slice(&u64::MAX.to_le_bytes());
    assert!(matches!(decode::<Vec<u16>>(&bytes), Err(CodecError::CountBeyondBytes { remaining: 6, .. })));

    // The count passes the check, but the elements need more bytes, so decoding fails at the end of the input.
    bytes[..8].copy_from_slice(&6_u64.to_le_bytes());
    assert_eq!(decode::<Vec<u16>>(&bytes), Err(CodecError::Truncated));
}

#[test]
fn a_count_is_checked_at_every_depth() {
    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    enum Deep {
        Tuple(u8, Option<Vec<(u8, Vec<u32>)>>),
        Struct { map: BTreeMap<u8, Vec<u8>> },
    }
    let huge = u64::MAX.to_le_bytes();

    let tuple = Deep::Tuple(1, Some(vec![(2, vec![3])]));
    let mut bytes = encode(&tuple);
    assert_eq!(decode::<Deep>(&bytes).unwrap(), tuple);
    let inner_count = bytes.len() - 12;
    bytes[inner_count..inner_count + 8].copy_from_slice(&huge);
    assert!(matches!(decode::<Deep>(&bytes), Err(CodecError::CountBeyondBytes { remaining: 4, .. })));

    let map = Deep::Struct { map: BTreeMap::from([(1, vec![2])]) };
    let mut bytes = encode(&map);
    assert_eq!(decode::<Deep>(&bytes).unwrap(), map);
    let inner_count = bytes.len() - 9;
    bytes[inner_count..inner_count + 8].copy_from_slice(&huge);
    assert!(matches!(decode::<Deep>(&bytes), Err(CodecError::CountBeyondBytes { remaining: 1, .. })));
    bytes[4..12].copy_from_slice(&huge);
    assert!(matches!(decode::<Deep>(&bytes), Err(CodecError::CountBeyondBytes { .. })));
}

#[test]
fn a_sequence_of_zero_sized_elements_is_rejected() {
    let bytes = encode(&vec![(); 1000]);
    assert_eq!(decode::<Vec<()>>(&bytes), Err(CodecError::CountBeyondBytes { count: 1000, remaining: 0 }));
}

#[test]
fn a_string_longer_than_the_input_is_rejected() {
    let mut bytes = encode("abc");
    bytes[..8].copy_from_slice(&(1_u64 << 60).to_le_bytes());
    assert_eq!(decode::<String>(&bytes), Err(CodecError::Truncated));
    assert_eq!(decode::<bytes::Bytes>(&bytes), Err(CodecError::Truncated));
}

#[test]
fn truncated_input_and_trailing_bytes_are_rejected() {
    let bytes = encode(&configuration());
    for length in 0..bytes.len() {
        let error = decode::<Configuration>(&bytes[..length]).unwrap_err();
        let is_expected = matches!(error, CodecError::Truncated | CodecError::CountBeyondBytes { .. });
        assert!(is_expected, "{length}: {error}");
    }
    let longer = [&bytes[..], &[0, 0]].concat();
    assert_eq!(decode::<Configuration>(&longer), Err(CodecError::TrailingBytes { bytes: 2 }));
}

#[test]
fn invalid_values_are_rejected() {
    assert!(matches!(decode::<bool>(&[2]), Err(CodecError::Invalid(_))));
    assert!(matches!(decode::<Option<u8>>(&[2, 0]), Err(CodecError::Invalid(_))));
    assert!(matches!(decode::<MemberRole>(&[2, 0, 0, 0]), Err(CodecError::Invalid(_))));
    let mut bytes = encode("abc");
    bytes[8] = 0xff;
    assert!(matches!(decode::<String>(&bytes), Err(CodecError::Invalid(_))));
}

#[test]
fn oversized_input_is_rejected() {
    let bytes = vec![0; MAX_ENCODED_BYTES + 1];
    assert_eq!(decode::<u8>(&bytes), Err(CodecError::TooLong { bytes: MAX_ENCODED_BYTES + 1 }));
}

#[test]
fn random_bytes_do_not_cause_a_panic() {
    let mut random = fastrand::Rng::with_seed(1);
    let valid = encode(&configuration());
    for _ in 0..20_000 {
        let mut bytes = valid.clone();
        for _ in 0..random.usize(1..4) {
            let at = random.usize(..bytes.len());
            bytes[at] = random.u8(..);
        }
        bytes.truncate(random.usize(..=bytes.len()));
        if let Ok(value) = decode::<Configuration>(&bytes) {
            assert_eq!(encode(&value), bytes, "each value has exactly one encoding");
        }
    }
}

#[test]
fn a_server_name_is_a_string_that_is_validated_when_decoded() {
    let name = crate::types::ServerName::new("s-2");
    assert_eq!(encode(&name), b"\x01\x03\0\0\0\0\0\0\0s-2");
    assert_eq!(decode(&encode(&name)).ok(), Some(name));
    assert!(decode::<crate::types::ServerName>(&encode(&"a\nb")).is_err());
}
