//! Performs a rolling upgrade to a release with a second format, then a downgrade and another upgrade, all under load.
//!
//! The key-value server acts as that release when `RAFT_TRIAL_FORMAT` is set, provided that it was built with the
//! `trial-format` feature, as by `make examples PROFILE=checked`.

use std::process::Command;
use std::time::{Duration, Instant};

use raft_engine::operator::{Credentials, Operator};
use raft_engine::{GroupId, GroupStatus, generate_secret};
use raft_tests::kv::{KvCluster, Setup, raftctl};
use raft_tests::wait::{BOUND, poll, retry, until};
use raft_tests::workload::Workload;

struct Rollout {
    cluster: KvCluster,
    secret: String,
    is_named: bool,
}

impl Rollout {
    fn new(is_named: bool) -> Self {
        let secret = generate_secret().expect("failed to generate a secret");
        let setup = Setup::new(3).with("secret", &secret).with("forwarding", "on").with("segment_bytes", 1 << 20);
        let mut cluster =
            KvCluster::prepare(setup.with("snapshot_log_bytes", 2 << 20).with("log_target_bytes", 4 << 20));

        let members = [1, 2, 3].map(|id| format!("s{id}={}/{}", cluster.address(id), cluster.client_address(id)));
        if is_named {
            for id in 1..=3 {
                cluster.configure(id, "name", format!("s{id}"));
                cluster.configure(id, "initial_members", members.join(","));
            }
        }
        std::fs::write(cluster.directory().join("secret"), &secret).expect("cannot access the file");
        Self { cluster, secret, is_named }
    }

    fn launch(&mut self, id: u64, is_new: bool) {
        self.cluster.wrap(if is_new { &["env", "RAFT_TRIAL_FORMAT=1"] } else { &[] });
        if self.is_named {
            self.cluster.launch_with(id, &["--id".into(), "auto".into()]);
        } else {
            self.cluster.launch(id);
        }
    }

    fn status(&self, id: u64) -> GroupStatus {
        let mut credentials = Credentials::new("test");
        credentials.set("secret", &self.secret).expect("invalid secret");
        let address = self.cluster.address(id).to_string();
        retry(|| Operator::connect(&address, &credentials, BOUND)?.group_status(GroupId(1), BOUND))
    }

    fn wait_for_raftctl(&self, words: &str, text: &str) {
        let mut command = Command::new(raftctl());
        command.args(words.split(' ')).args(["--cluster", "test", "--address", &self.cluster.address(1).to_string()]);
        command.env("RAFT_SECRET_FILE", self.cluster.directory().join("secret"));
        retry(|| {
            let output = command.output().expect("failed to run raftctl");
            let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("invalid UTF-8");
            if printed.contains(text) { Ok(()) } else { Err(format!("\"{text}\" in: {printed}")) }
        });
    }

    /// Kills a server, writes until it needs a snapshot to catch up, then restarts it with the old or new release.
    fn replace(&mut self, id: u64, is_new: bool, workload: &Workload) {
        self.cluster.kill(id);
        let (others, value) = (self.cluster.others(id), "x".repeat(200_000));
        let last = others.iter().map(|&other| self.status(other).last_index).max();
        let mut client = self.cluster.client();
        while others.iter().any(|&other| Some(self.status(other).first_index) <= last.map(|last| last + 1)) {
            client.repeat(&["SET", "filler", &value]);
        }

        self.launch(id, is_new);
        let commit = self.status(others[0]).commit_index;
        until("the restarted server to catch up", || self.status(id).applied_index >= commit);
        workload.wait_progress(100);
    }
}

/// Returns the longest period without an acknowledged request while `action` runs.
fn longest_pause(workload: &Workload, action: impl FnOnce() + Send) -> Duration {
    std::thread::scope(|scope| {
        let (action, mut longest) = (scope.spawn(action), Duration::ZERO);
        while !action.is_finished() {
            let began = Instant::now();
            workload.wait_progress(1);
            longest = longest.max(began.elapsed());
        }
        longest
    })
}

fn roll_forward_back_and_forward(is_named: bool) {
    let mut rollout = Rollout::new(is_named);
    for id in 1..=3 {
        rollout.launch(id, false);
    }
    for id in 1..=3 {
        poll("a leader", || rollout.status(id).leader);
    }
    let workload = Workload::start(&rollout.cluster.client_addresses(), 4, 1);
    let roll = |rollout: &mut Rollout, what, is_new| {
        let pause = longest_pause(&workload, || (1..=3).for_each(|id| rollout.replace(id, is_new, &workload)));
        println!("{what}: the longest pause was {pause:.1?}");
    };

    roll(&mut rollout, "restarts", false);
    roll(&mut rollout, "forward", true);
    rollout.wait_for_raftctl("status", "Format 4 will be enabled once all members have supported it for 3 days");
    rollout.replace(2, false, &workload);
    rollout.wait_for_raftctl("status", "which is running older software");
    rollout.wait_for_raftctl("status --json", &format!("\"release\":\"{}\"", env!("CARGO_PKG_VERSION")));
    rollout.wait_for_raftctl("upgrade", "does not support a newer format");

    roll(&mut rollout, "back", false);
    roll(&mut rollout, "forward again", true);
    rollout.wait_for_raftctl("status", "can still be downgraded");

    let pause = longest_pause(&workload, || rollout.wait_for_raftctl("upgrade", "uses format 4"));
    println!("format upgrade: the longest pause was {pause:.1?}");
    roll(&mut rollout, "restarts with the new format", true);

    rollout.cluster.kill(3);
    let files = |rollout: &Rollout| {
        let files = std::fs::read_dir(rollout.cluster.data(3))
            .expect("cannot access the directory")
            .map(|entry| entry.expect("cannot access the file").path());
        let files = files.filter(|path| !path.ends_with("LOCK"));
        std::collections::BTreeSet::from_iter(
            files.map(|path| (std::fs::read(&path).expect("cannot read the file"), path)),
        )
    };
    let before = files(&rollout);
    rollout.launch(3, false);
    rollout
        .cluster
        .wait_line(3, "the startup error", |line| line.contains("needs libraft the trial build").then_some(()));
    assert!(!rollout.cluster.wait_exit(3).success() && files(&rollout) == before);

    if is_named {
        let (data, aside) = (rollout.cluster.data(3), rollout.cluster.directory().join("aside"));
        std::fs::rename(&data, &aside).expect("cannot access the directory");
        rollout.launch(3, false);
        until("the server to report why it is waiting", || {
            rollout.status(3).not_bootstrapped.is_some_and(|why| why.contains("needs format 4"))
        });
        rollout.cluster.kill(3);
        std::fs::remove_dir_all(&data)
            .and_then(|()| std::fs::rename(&aside, &data))
            .expect("cannot access the directory");
    }
    rollout.launch(3, true);

    let record = workload.stop();
    rollout.cluster.wait_equal();
    record.assert_linearizable();
    record.assert_ledger(&rollout.cluster.client_addresses());
    assert!((1..=3).all(|id| !rollout.cluster.data(id).join("damaged").exists()));
    rollout.cluster.terminate_all();
}

#[test]
fn servers_with_fixed_ids_lose_nothing() {
    roll_forward_back_and_forward(false);
}

#[test]
fn named_servers_lose_nothing() {
    roll_forward_back_and_forward(true);
}

/// Server 3 is still connected when the format is upgraded, but restarts with the old release before it has received
/// the upgrade entry.
#[test]
fn a_server_that_missed_the_upgrade_is_reported_and_a_backup_needs_the_new_release() {
    let mut rollout = Rollout::new(false);
    for id in 1..=3 {
        rollout.launch(id, false);
    }
    rollout.cluster.client().repeat(&["SET", "key", "kept"]);
    for id in 1..=3 {
        rollout.cluster.kill(id);
        rollout.launch(id, true);
    }

    rollout.wait_for_raftctl("transfer 1", "is already the leader");
    rollout.wait_for_raftctl("status", "Format 4 will be enabled");
    rollout.cluster.signal(3, rustix::process::Signal::STOP);
    rollout.wait_for_raftctl("upgrade", "uses format 4");

    rollout.cluster.kill(3);
    rollout.launch(3, false);
    rollout.wait_for_raftctl("status", "server 3 does not support the group's format or state machine version");
    rollout.wait_for_raftctl("health --json", "\"outdated\"");

    let backup = rollout.cluster.directory().join("backup");
    rollout.wait_for_raftctl(&format!("backup {}", backup.display()), "is a complete backup");
    for id in 1..=3 {
        rollout.cluster.kill(id);
    }
    std::fs::remove_dir_all(rollout.cluster.data(1)).expect("cannot access the directory");

    let mut restore = Command::new(raftctl());
    restore.arg("restore").arg(&backup).arg(rollout.cluster.data(1)).args(["--id", "1"]);
    let refused = restore.output().expect("failed to run raftctl");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("newer release") && !rollout.cluster.data(1).exists());

    assert!(restore.env("RAFT_TRIAL_FORMAT", "1").status().expect("failed to run raftctl").success());
    rollout.launch(1, true);
    assert_eq!(rollout.cluster.client().repeat(&["GET", "key"]).text(), Some("kept"));
    assert_eq!(rollout.status(1).versions.format.0, 4);
}
