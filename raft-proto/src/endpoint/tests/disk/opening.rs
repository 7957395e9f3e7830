//! Tests for the events that an application receives about its server's data directory.

use super::offline::{LOST, ME, directory, options};
use crate::endpoint::log::Log;
use crate::endpoint::tests::cluster_id;
use crate::endpoint::{Effect, Endpoint, Event, HostEvent, LocalServer, Settings, StartMode};
use crate::memory_disk::Disk;
use crate::storage::{Record, Storage, StorageOptions};
use crate::types::{BLANK, Entry, EntryKind, GroupId, HardState, Lineage, LogTime, Position, ReadFiles, Time};

#[test]
fn a_truncated_log_is_reported_when_the_first_group_starts() {
    let mut disk = directory(20_000);
    let file = disk.names().into_iter().rfind(|name| name.0.starts_with("segment-")).unwrap();
    let content = disk.read(&file, 0, usize::MAX >> 1).unwrap();
    let last = (0..content.len()).step_by(4096).rfind(|&at| content[at..].starts_with(b"raftbtch")).unwrap();
    // The first sector of the last write never reached the disk.
    disk.damage(&file, |bytes| bytes[last..last + 512].fill(BLANK));

    let me = LocalServer { cluster: cluster_id(), id: ME };
    let mut endpoint = Endpoint::open(Settings::default(), me, &mut disk, [5; 32]).unwrap();
    assert_eq!(endpoint.take_effects(), []);

    let mut start = |group| {
        endpoint.handle(
            Time(0),
            Event::StartGroup { group, mode: StartMode::Restart, applied: 0, abilities: Default::default() },
        );
        let host_events = endpoint.take_effects().into_iter().filter_map(|effect| match effect {
            Effect::HostEvent(HostEvent::Warning { message, .. }) => Some(message),
            _ => None,
        });
        host_events.collect::<Vec<_>>()
    };

    let warnings = start(LOST);
    let [message] = &warnings[..] else { panic!("{warnings:?}") };
    for part in [&file.0, &format!("offset {last}"), "8192 bytes"] {
        assert!(message.contains(part), "{message}");
    }
    assert_eq!(start(super::offline::OTHER), [""; 0]);
}

/// A server joins a group that has been recovered, so the lineage cannot be computed from the bootstrap entry. The
/// server may crash between two log writes.
#[test]
fn a_crash_never_keeps_a_bootstrap_entry_without_its_lineage() {
    let (group, lineage) = (GroupId(3), Lineage([9; 32]));
    let entry = Entry::new(Position { term: 0, index: 1 }, LogTime(0), EntryKind::BootstrapEntry, vec![1; 300].into());
    let options = StorageOptions { batch_bytes: 4096, ..options() };
    let perform_disk_work = |log: &mut Log, disk: &mut Disk| {
        while let work = log.storage.take_work()
            && !work.is_empty()
        {
            for (id, work) in work {
                log.storage.complete(id, disk.perform(work));
            }
        }
    };

    let mut interrupted = 0;
    for others in 0..150 {
        let mut disk = Disk::default();
        let (storage, recovered) = Storage::open(options.clone(), &mut disk, [5; 32]).unwrap();
        let creation = crate::endpoint::Creation::new(&storage, &recovered, &Default::default(), false);
        let mut log = Log::new(storage, Default::default(), creation);
        perform_disk_work(&mut log, &mut disk);

        // Records of other groups nearly fill the first write.
        for other in 0..others {
            log.storage.append(Record::HardState { group: GroupId(100 + other), state: HardState::default() });
        }
        log.bootstrap(group, entry.clone(), lineage);
        assert!(log.storage.write_next().is_some());
        perform_disk_work(&mut log, &mut disk);

        let recovered = Storage::open(options.clone(), &mut disk, [6; 32]).unwrap().1;
        match recovered.groups.iter().find(|found| found.group == group) {
            Some(found) if found.bootstrap_entry.is_some() => assert_eq!(found.lineage, Some(lineage)),
            found => interrupted += usize::from(found.is_some()),
        }
    }
    assert!(interrupted > 0, "no write ended between the lineage and the bootstrap entry");
}
