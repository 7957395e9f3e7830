//! Tests what `raftctl` says about downgrades and version limits.

use raft_engine::{ApplyBatch, ApplyFailure, SnapshotReader, SnapshotSource, StateMachine, Version};
use raft_tests::wait::{BOUND, until};

use crate::cluster::Cluster;

const PROMISE: &str = "can still be downgraded";

/// A state machine of the given version whose upgrade fails.
struct FailsToUpgrade(Version);

impl StateMachine for FailsToUpgrade {
    fn version(&self) -> Version {
        self.0
    }

    fn upgrade(&mut self, _: Version, _: u64) -> Result<(), String> {
        Err("unexpected data".into())
    }

    fn apply(&mut self, _: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(std::io::Cursor::new([])))
    }

    fn restore(&mut self, _: &mut SnapshotReader) -> Result<(), String> {
        Ok(())
    }
}

fn start(cluster: &mut Cluster, id: u64, version: Version, limit: &str) {
    let mut config = cluster.config(id);
    config.set("version_limit", limit).unwrap();
    cluster.start_machine(config, Box::new(FailsToUpgrade(version)));
}

#[test]
fn a_downgrade_is_promised_only_while_it_is_possible() {
    let mut cluster = Cluster::stopped();
    for version in [0, 1] {
        for id in 1..=3 {
            start(&mut cluster, id, version, if id == 1 { "0" } else { "off" });
        }
        cluster.until_healthy(1);
    }
    cluster.until_says(1, "status", PROMISE).says(0, &["server 1, which has a `version_limit`"]);

    cluster.stop(3);
    cluster.until_says(1, "status", "server 3 has not logged an upgrade");
    start(&mut cluster, 3, 1, "off");

    cluster.change(1, "set version_limit=off");
    until("the upgrade to fail", || (1..=3).any(|id| cluster.node(id).status().stopped.is_some()));
    let status = cluster.ask(1, "status");
    assert!(!status.text.contains(PROMISE), "{}", status.text);
}

#[test]
fn a_member_that_holds_back_an_upgrade_is_not_called_silent_if_it_responds() {
    let mut cluster = Cluster::stopped();
    for version in [0, 1] {
        for id in 1..=3 {
            start(&mut cluster, id, version, if id == 1 { "0" } else { "off" });
        }
        cluster.until_healthy(1);
    }

    cluster.node(3).group().stop(BOUND).unwrap();
    cluster.until_says(1, "status", "server 3, which is not running the group");
    cluster.stop(3);
    cluster.until_says(1, "status", "server 3, which is not responding");
}

#[test]
fn setting_a_version_limit_warns_that_it_is_temporary() {
    let cluster = Cluster::new();
    cluster.change(1, "set version_limit=0").says(0, &["WARNING: version_limit does not survive a restart"]);
    assert!(!cluster.change(1, "set version_limit=off").text.contains("WARNING"));
}
