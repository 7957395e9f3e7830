//! Tests of the backup format.

use bytes::Bytes;

use crate::storage::fuzz::tests::backup;
use crate::storage::{BackupReader, BackupReport, InvalidBackup};

fn read(bytes: &[u8], piece_bytes: usize) -> Result<BackupReport, InvalidBackup> {
    let mut reader = BackupReader::default();
    bytes.chunks(piece_bytes).try_for_each(|piece| reader.push(Bytes::copy_from_slice(piece)).map(drop))?;
    reader.finish()
}

#[test]
fn a_backup_is_read_in_pieces_of_any_length() {
    let bytes = backup();
    let whole = read(&bytes, bytes.len()).unwrap();
    assert_eq!((whole.groups.len(), whole.bytes), (2, bytes.len() as u64));
    for piece_bytes in 1..100 {
        assert_eq!(read(&bytes, piece_bytes).as_ref(), Ok(&whole));
    }
}

#[test]
fn truncated_backup_is_rejected() {
    let bytes = backup();
    for length in 0..bytes.len() {
        assert_eq!(read(&bytes[..length], 64), Err(InvalidBackup::Cut(length as u64)));
    }
    assert!(matches!(read(&[&bytes[..], &[0]].concat(), 64), Err(InvalidBackup::Damaged { .. })));
}

#[test]
fn backup_with_a_flipped_bit_is_rejected_and_not_reported_as_newer() {
    let bytes = backup();
    for bit in 0..8 * bytes.len() {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(
            read(&changed, 4096).is_err_and(|defect| !matches!(defect, InvalidBackup::Unsupported { .. })),
            "bit {bit}"
        );
    }
}
