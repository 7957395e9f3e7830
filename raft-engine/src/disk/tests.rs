//! Tests the disk layer with real files, on both a disk and an in-memory file system.

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::types::{BLANK, LogData, ReadFiles};

use super::*;
#[cfg(target_os = "linux")]
use crate::os::sys::refuse;

const TIMEOUT: Duration = Duration::from_secs(20);

struct TestDisk {
    directory: tempfile::TempDir,
    held: Arc<Directory>,
    disk: Disk,
    reported: Receiver<Completed>,
    last_id: u64,
}

impl TestDisk {
    fn new(root: PathBuf) -> Self {
        std::fs::create_dir_all(&root).unwrap();
        let directory = tempfile::tempdir_in(root).unwrap();
        let (sender, reported) = channel();
        let held = Directory::open(directory.path()).unwrap();
        let disk = Disk::open(&held, Arc::new(move |completed| drop(sender.send(completed)))).unwrap();
        Self { directory, held, disk, reported, last_id: 0 }
    }

    fn submit(&mut self, work: DiskWork) -> DiskWorkId {
        self.last_id += 1;
        let id = DiskWorkId(self.last_id);
        self.disk.submit(id, work);
        id
    }

    /// Executes all pending log writes.
    fn write_log(&mut self) -> Vec<Completed> {
        let mut completed = Vec::new();
        while let Some(write) = self.disk.log.take_write() {
            assert!(self.disk.log.take_write().is_none(), "one write at a time");
            completed.push(self.disk.log.written(write.execute()));
        }
        completed
    }

    /// Runs a job or a read.
    fn run(&mut self, work: DiskWork) -> Result<DiskDone, DiskError> {
        let id = self.submit(work);
        let (completed, result) = self.reported.recv_timeout(TIMEOUT).unwrap();
        assert_eq!(completed, id);
        result
    }
}

fn name(name: &str) -> FileName {
    FileName(name.into())
}

fn block(byte: u8, blocks: usize) -> LogData {
    LogData::new(vec![byte; blocks * LogData::ALIGNMENT])
}

/// Returns a test disk in the build directory, which supports direct I/O, and on Linux another one in memory.
fn test_disks() -> Vec<TestDisk> {
    let roots = [PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join("target"), "/dev/shm".into()];
    roots.into_iter().take(if cfg!(target_os = "linux") { 2 } else { 1 }).map(TestDisk::new).collect()
}

#[test]
fn log_writes_complete_in_order_at_their_offsets() {
    for mut test in test_disks() {
        let segment = name("segment");
        let length = 64 * LogData::ALIGNMENT as u64;
        let blank = DiskStep::CreateBlank { file: segment.clone(), length };
        test.run(DiskWork::Job(vec![blank, DiskStep::Sync { file: segment.clone() }])).unwrap();

        let ids: Vec<_> = (0..60)
            .map(|at: u64| {
                let offset = at * LogData::ALIGNMENT as u64;
                let data = block(at as u8 + 1, 1);
                test.submit(DiskWork::WriteLog { file: segment.clone(), offset, data })
            })
            .collect();
        let completed = test.write_log();

        assert_eq!(completed, ids.iter().map(|&id| (id, Ok(DiskDone::Done))).collect::<Vec<_>>());
        let content = std::fs::read(test.directory.path().join("segment")).unwrap();
        for (at, block) in content.chunks(LogData::ALIGNMENT).enumerate() {
            let expected = if at < 60 { at as u8 + 1 } else { BLANK };
            assert!(block.iter().all(|&byte| byte == expected), "block {at} of {}", test.disk.log.mode_name());
        }
    }
}

#[test]
fn after_a_failed_log_write_all_later_ones_fail() {
    for mut test in test_disks() {
        let segment = name("segment");
        test.run(DiskWork::Job(vec![DiskStep::CreateBlank { file: segment.clone(), length: 8192 }])).unwrap();

        test.submit(DiskWork::WriteLog { file: segment.clone(), offset: 0, data: block(1, 1) });
        test.submit(DiskWork::WriteLog { file: name("missing"), offset: 0, data: block(2, 1) });
        test.submit(DiskWork::WriteLog { file: segment, offset: 4096, data: block(3, 1) });
        let completed = test.write_log();

        assert!(completed[0].1.is_ok());
        let error = completed[1].1.as_ref().unwrap_err();
        assert_eq!((error.action, error.file.0.as_str()), ("open", "missing"));
        assert!(completed[2].1.is_err(), "a write is durable only if every earlier one is");
    }
}

#[test]
fn log_writes_after_a_rename_go_to_the_new_file() {
    for mut test in test_disks() {
        let (first, second) = (name("first"), name("second"));
        let blank = |file: &FileName| DiskStep::CreateBlank { file: file.clone(), length: 4096 };
        test.run(DiskWork::Job(vec![blank(&first), blank(&second)])).unwrap();

        test.submit(DiskWork::WriteLog { file: first.clone(), offset: 0, data: block(1, 1) });
        let mut completed = test.write_log();
        test.run(DiskWork::Job(vec![DiskStep::Rename { from: second, to: first.clone() }])).unwrap();
        test.submit(DiskWork::WriteLog { file: first, offset: 0, data: block(2, 1) });
        completed.extend(test.write_log());

        assert!(completed.iter().all(|(_, result)| result.is_ok()));
        assert_eq!(std::fs::read(test.directory.path().join("first")).unwrap(), vec![2; 4096]);
    }
}

/// A delta snapshot copies its unchanged parts from the previous snapshot.
#[test]
fn a_copy_fails_rather_than_writing_less_than_it_should() {
    let mut test = test_disks().remove(0);
    let create = |file, data| DiskStep::Create { file: name(file), data: Bytes::from_static(data) };
    test.run(DiskWork::Job(vec![create("old", b"0123456789"), create("new", b"abcd")])).unwrap();
    let mut copy = |from, from_offset, length| {
        test.run(DiskWork::Job(vec![DiskStep::Copy {
            from: name(from),
            from_offset,
            file: name("new"),
            offset: 2,
            length,
        }]))
    };

    copy("old", 5, 3).unwrap();
    for (from, from_offset) in [("old", 8), ("missing", 0)] {
        let error = copy(from, from_offset, 3).unwrap_err();
        assert_eq!((error.action, error.file), ("read", name(from)));
    }
    assert_eq!(std::fs::read(test.directory.path().join("new")).unwrap(), b"ab567");
}

#[test]
fn a_job_runs_its_steps_until_one_fails() {
    let mut test = test_disks().remove(0);
    let (made, moved) = (name("made"), name("moved"));
    test.run(DiskWork::Job(vec![
        DiskStep::Create { file: made.clone(), data: Bytes::from_static(b"0123456789") },
        DiskStep::Write { file: made.clone(), offset: 8, data: Bytes::from_static(b"abcd") },
        DiskStep::WriteBlank { file: made.clone(), offset: 2, length: 2 },
        DiskStep::Sync { file: made.clone() },
        DiskStep::Rename { from: made.clone(), to: moved.clone() },
        DiskStep::SyncDirectory,
        DiskStep::Remove { file: name("not there") },
    ]))
    .unwrap();
    let read = |offset, length| DiskWork::Read { file: moved.clone(), offset, length, is_uncached: false };
    let content = test.run(read(1, 100)).unwrap();
    assert_eq!(content, DiskDone::Read(Bytes::from_static(b"1\xB1\xB14567abcd")));
    assert_eq!(test.run(read(100, 5)).unwrap(), DiskDone::Read(Bytes::new()));

    let error = test
        .run(DiskWork::Job(vec![DiskStep::Sync { file: name("not there") }, DiskStep::Remove { file: moved.clone() }]));
    assert_eq!(error.unwrap_err().action, "sync");
    assert!(test.run(read(0, 1)).is_ok(), "steps after the failed one must not run");
    let outside = test.run(DiskWork::Job(vec![DiskStep::Remove { file: name("../moved") }]));
    assert_eq!(outside.unwrap_err().action, "remove");

    let mut files = DirectoryFiles::new(test.held.clone());
    std::fs::write(test.directory.path().join(LOCK_NAME), "").unwrap();
    assert_eq!(files.list().unwrap(), vec![(moved.clone(), 12)], "the lock file is not listed");
    assert_eq!(files.read(&moved, 10, 100).unwrap(), Bytes::from_static(b"cd"));
    assert!(files.read(&made, 0, 1).is_err());
}

#[test]
fn another_directory_under_the_old_name_is_not_touched() {
    for mut test in test_disks() {
        let (first, second) = (name("first"), name("second"));
        let blank = |file: &FileName| DiskStep::CreateBlank { file: file.clone(), length: 8192 };
        test.run(DiskWork::Job(vec![blank(&first)])).unwrap();
        let (old_name, new_name) = (test.directory.path().to_owned(), test.directory.path().with_extension("moved"));
        std::fs::rename(&old_name, &new_name).unwrap();
        std::fs::create_dir(&old_name).unwrap();
        std::fs::write(old_name.join("first"), "of another server").unwrap();

        test.submit(DiskWork::WriteLog { file: first.clone(), offset: 4096, data: block(1, 1) });
        assert_eq!(test.write_log()[0].1, Ok(DiskDone::Done));
        let rename = DiskStep::Rename { from: first.clone(), to: second.clone() };
        test.run(DiskWork::Job(vec![blank(&second), rename, blank(&first), DiskStep::SyncDirectory])).unwrap();
        let read = DiskWork::Read { file: second.clone(), offset: 4096, length: 1, is_uncached: false };
        assert_eq!(test.run(read), Ok(DiskDone::Read(Bytes::from_static(&[1]))));
        let mut files = DirectoryFiles::new(test.held.clone());
        assert_eq!(files.list().unwrap(), [(first.clone(), 8192), (second, 8192)]);
        assert_eq!(files.read(&first, 0, 1).unwrap(), Bytes::from_static(&[BLANK]));
        test.run(DiskWork::Job(vec![DiskStep::Remove { file: first.clone() }])).unwrap();

        assert_eq!(std::fs::read(old_name.join("first")).unwrap(), b"of another server");
        assert_eq!(std::fs::read_dir(&old_name).unwrap().count(), 1);
        std::fs::remove_dir_all(new_name).unwrap();
        let removed = test.run(DiskWork::Job(vec![blank(&first)])).unwrap_err();
        assert_eq!(removed.to_string(), "create first: the data directory was removed");
    }
}

/// A full XFS rejects `fallocate` even for a range that is already allocated.
#[test]
#[cfg(not(portable))]
fn a_full_disk_can_overwrite_allocated_space() {
    let test_all = || {
        refuse(libc::SYS_fallocate, libc::ENOSPC);
        for mut test in test_disks() {
            let file = name("segment");
            std::fs::write(test.directory.path().join("segment"), [1; 12288]).unwrap();
            let blank = |offset| DiskStep::WriteBlank { file: file.clone(), offset, length: 8192 };
            assert_eq!(test.run(DiskWork::Job(vec![blank(4096)])), Ok(DiskDone::Done));
            let content = std::fs::read(test.directory.path().join("segment")).unwrap();
            assert_eq!((content[4095], &content[4096..]), (1, &[BLANK; 8192][..]));

            let new = DiskWork::Job(vec![blank(8192)]);
            let Ok(DiskDone::Lacking(lacking)) = test.run(new.clone()) else {
                panic!("expected a disk space shortage")
            };
            assert_eq!((lacking.what, lacking.rest), (ResourceShortage::Space, new));
        }
    };
    std::thread::scope(|scope| scope.spawn(test_all).join().unwrap());
}

/// Some file systems persist a rename only when the file itself is synced.
#[test]
#[cfg(target_os = "linux")]
fn a_renamed_file_is_synced() {
    let test_it = || {
        refuse(libc::SYS_fsync, libc::EIO);
        let mut test = test_disks().remove(0);
        std::fs::write(test.directory.path().join("old"), "").unwrap();
        let error = test.run(DiskWork::Job(vec![DiskStep::Rename { from: name("old"), to: name("new") }])).unwrap_err();
        assert_eq!(error.message, std::io::Error::from_raw_os_error(libc::EIO).to_string());
        assert!(test.directory.path().join("new").exists());
    };
    std::thread::scope(|scope| scope.spawn(test_it).join().unwrap());
}

#[test]
fn only_the_owner_can_access_files() {
    use std::os::unix::fs::PermissionsExt;
    let mut test = test_disks().remove(0);
    test.run(DiskWork::Job(vec![DiskStep::Create { file: name("file"), data: Bytes::new() }])).unwrap();
    let metadata = std::fs::metadata(test.directory.path().join("file")).unwrap();
    assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
}

/// Runs `body` on a thread without root privileges, even if the tests run as root.
#[cfg(target_os = "linux")]
fn as_a_normal_user(body: impl FnOnce() + Send) {
    use rustix::process::{Uid, getuid};
    use rustix::thread::set_thread_res_uid;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            if getuid().is_root() {
                let nobody = Uid::from_raw(NOBODY);
                set_thread_res_uid(nobody, nobody, nobody).unwrap();
            }
            body();
        });
    });
}

#[cfg(target_os = "linux")]
const NOBODY: u32 = 65534;

#[test]
#[cfg(target_os = "linux")]
fn the_root_of_a_file_system_can_be_a_data_directory() {
    use std::os::unix::fs::{PermissionsExt, chown};

    use crate::{Config, Server};
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    // Like the directory that mkfs creates, this one is readable only by root.
    let foreign = directory.path().join("lost+found");
    std::fs::create_dir(&foreign).unwrap();
    std::fs::set_permissions(&foreign, std::fs::Permissions::from_mode(0o000)).unwrap();
    if rustix::process::getuid().is_root() {
        chown(directory.path(), Some(NOBODY), None).unwrap();
    }

    as_a_normal_user(|| {
        let mut config = Config::new("test", 1, directory.path(), "127.0.0.1:0");
        config.settings.segment_bytes = 1 << 20;
        let server = Server::open(config.clone()).unwrap();
        server.close().unwrap();

        // An unreadable file that belongs to the server is still an error.
        let manifest = directory.path().join("manifest");
        std::fs::write(&manifest, "unread").unwrap();
        std::fs::set_permissions(&manifest, std::fs::Permissions::from_mode(0o000)).unwrap();
        let Err(error) = Server::open(config) else { panic!("opened without reading the manifest") };
        assert!(error.to_string().contains("read manifest"), "{error}");
    });

    std::fs::set_permissions(&foreign, std::fs::Permissions::from_mode(0o700)).unwrap();
}

/// On Linux, /proc is a directory that cannot be synced.
#[test]
#[cfg(target_os = "linux")]
fn the_parent_directory_need_not_support_sync() {
    assert_eq!(File::open("/proc").unwrap().sync_all().unwrap_err().raw_os_error(), Some(libc::EINVAL));
    Directory::make(std::path::Path::new("/proc/self")).unwrap();
}

/// Covers sizes around the threshold for using a large page, and around the size of that page.
#[test]
fn log_writes_of_any_size_reach_the_file() {
    for mut test in test_disks() {
        let segment = name("segment");
        test.run(DiskWork::Job(vec![DiskStep::CreateBlank { file: segment.clone(), length: 4 << 20 }])).unwrap();
        for blocks in [1, 3, 4, 5, 512, 513, 2] {
            let data = block(blocks as u8 | 1, blocks);
            test.submit(DiskWork::WriteLog { file: segment.clone(), offset: 4096, data });
            assert!(test.write_log()[0].1.is_ok());
            let content = std::fs::read(test.directory.path().join("segment")).unwrap();
            assert_eq!(content[..4096], [BLANK; 4096]);
            assert!(content[4096..][..blocks * 4096].iter().all(|&byte| byte == blocks as u8 | 1), "{blocks} blocks");
        }
    }
}

#[test]
fn disk_errors_contain_the_os_error_marker() {
    let error = disk_error("write", &FileName("segment".into()), &io::Error::from_raw_os_error(libc::ENOSPC));
    assert!(error.to_string().contains(OS_ERROR_MARKER), "{error}");
}
