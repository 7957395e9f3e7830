//! The exact bytes of the entries that the engine itself appends. They must never change: every later version reads
//! them, and the hashes of the bootstrap entry and of a recovery are lineages. The expected bytes come from a script that was
//! written after docs/reference/wire-format.md and docs/reference/disk-format.md.

use crate::codec;
use crate::endpoint::bootstrap::bootstrap_entry::BootstrapEntry;
use crate::transport::tests::samples::{configuration, from_hex, hex};
use crate::types::{
    Change, ClusterId, Configuration, GroupId, Identity, Incarnation, Lineage, LogTime, Position, QuorumRecovery,
    RecoveryOptions, ServerId,
};

#[test]
fn a_bootstrap_entry_has_the_documented_bytes() {
    let payload: BootstrapEntry = codec::decode(&from_hex(BOOTSTRAP_ENTRY)).expect("a bootstrap entry");
    assert_eq!(payload.check_join(&ClusterId::new("golden").unwrap(), GroupId(7)), Ok(()));
    assert_eq!(hex(&codec::encode(&payload)), BOOTSTRAP_ENTRY);
}

#[test]
fn a_configuration_has_the_documented_bytes() {
    let mut changing = configuration();
    let target = changing.members.clone();
    changing.change = Some(Change { target, added: vec![ServerId(2)], deadline: LogTime(77) });
    assert_eq!(hex(&codec::encode(&changing)), CONFIGURATION);
    let bytes = codec::encode(&changing);
    assert_eq!(codec::decode::<Configuration>(&bytes).expect("a configuration"), changing);
}

#[test]
fn a_recovery_has_the_documented_bytes() {
    let mut alone = configuration();
    alone.members.truncate(1);
    alone.outgoing_voters.clear();
    let recovery = QuorumRecovery {
        configuration: alone,
        cluster: ClusterId::new("golden").unwrap(),
        group: GroupId(7),
        identity: Identity([0x11; 16]),
        incarnation: Incarnation { number: 6, nonce: 0x2a, mac: [0x3b; 16] },
        former_lineage: Lineage(std::array::from_fn(|at| at as u8)),
        former_configuration: configuration(),
        former_term: 5,
        kept: Position { term: 5, index: 90 },
        kept_revision: 0,
        dropped: 0,
        committed: 88,
        options: RecoveryOptions { revision_floor: 9, are_holders_gone: true },
    };
    let bytes = codec::encode(&recovery);
    assert_eq!(hex(&bytes), RECOVERY);
    assert_eq!(codec::decode::<QuorumRecovery>(&bytes).expect("a recovery"), recovery);
}

const BOOTSTRAP_ENTRY: &str = concat!(
    "0600000000000000676f6c64656e070000000000000002000000000000000100000000000000000000001111111111111111111111111111",
    "1111110300000000000000613a310100000000000000c1000002000000000000000100000022222222222222222222222222222222220300",
    "000000000000623a320000000000000000000001000000000000000100000000000000010000000000000009000000000000000000000000",
    "00000000000000000000000000a0b830460300000010000000000100010000000000000103000000000000000100000000000000",
    // The revision at which the group begins.
    "0807060504030200",
);
const CONFIGURATION: &str = concat!(
    "020000000000000001000000000000000000000011111111111111111111111111111111110300000000000000613a310100000000000000",
    "c1000002000000000000000100000022222222222222222222222222222222220300000000000000623a3200000000000000000000010000",
    "0000000000010000000000000001000000000000000900000000000000000000000000000001020000000000000001000000000000000000",
    "000011111111111111111111111111111111110300000000000000613a310100000000000000c10000020000000000000001000000222222",
    "22222222222222222222222222220300000000000000623a3200000000000000000000010000000000000002000000000000004d00000000",
    "000000000000000000000000a0b83046030000001000000000010001000000000000",
);
const RECOVERY: &str = concat!(
    "010000000000000001000000000000000000000011111111111111111111111111111111110300000000000000613a310100000000000000",
    "c10000000000000000000001000000000000000900000000000000000000000000000000000000000000000000a0b8304603000000100000",
    "00000100010000000000000600000000000000676f6c64656e07000000000000001111111111111111111111111111111106000000000000",
    "002a000000000000003b3b3b3b3b3b3b3b3b3b3b3b3b3b3b3b000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e",
    "1f020000000000000001000000000000000000000011111111111111111111111111111111110300000000000000613a3101000000000000",
    "00c1000002000000000000000100000022222222222222222222222222222222220300000000000000623a32000000000000000000000100",
    "000000000000010000000000000001000000000000000900000000000000000000000000000000000000000000000000a0b8304603000000",
    "1000000000010001000000000000050000000000000005000000000000005a00000000000000000000000000000000000000000000005800",
    "000000000000",
    // The floor for revisions; the old holders are gone.
    "090000000000000001",
);
