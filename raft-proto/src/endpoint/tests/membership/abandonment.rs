//! Tests for abandoning a bootstrap that cannot finish.

use super::named::SOON_MS;
use crate::endpoint::Abandonment;
use crate::endpoint::tests::*;

const STOPPED: End = End::Ended(Outcome::GroupStopped);
const OTHER: GroupId = GroupId(GROUP.0 + 1);

impl Cluster {
    fn abandon(&mut self, id: u64) -> End {
        let tag = self.submit(id, Request::Abandon);
        self.settle();
        self.result_of(id, tag).expect("a result").clone()
    }

    fn assess(&self) -> Abandonment {
        let servers = self.servers.iter().map(|(&id, server)| (server.endpoint.server_status(), self.status(id)));
        let servers = Vec::from_iter(servers);
        Abandonment::assess(&Vec::from_iter(servers.iter().map(|(server, group)| (server.id, server.identity, group))))
    }
}

/// Returns servers with fixed IDs, of which only the first has the bootstrap entry. The others have been wiped.
fn stuck(count: u64) -> Cluster {
    let mut cluster = Cluster::unstarted(count, 1, |_, _| ());
    for id in 1..=count {
        cluster.run(id, id, default_settings(), [id as u8; 32]);
        cluster.start_group(id, GROUP, bootstrap(1..=count));
    }
    cluster.until_bootstrapped(1);
    for id in 2..=count {
        cluster.kill(id);
        cluster.files.insert(id, Disk::default());
    }

    cluster.next_tag();
    for id in 2..=count {
        cluster.start(id);
    }
    cluster.advance(3_000);
    assert_eq!(cluster.leader(), None);
    cluster
}

#[test]
fn an_abandoned_group_bootstraps_again_without_affecting_other_groups() {
    for restarts in [false, true] {
        let mut cluster = stuck(2);
        cluster.start_group(1, OTHER, bootstrap([1]));
        cluster.submit(1, Request::Snapshot);
        cluster.advance(1_000);
        cluster.propose_in(OTHER, 1, &[b"kept"]);
        cluster.advance(100);
        let other = cluster.endpoint(1).observe(OTHER).unwrap().last;

        assert_eq!((cluster.assess(), cluster.abandon(1)), (Abandonment::Safe, STOPPED));
        assert!(!cluster.disk(1).names().iter().any(|file| file.0.starts_with("snapshot-")));
        assert_eq!(cluster.endpoint(1).observe(OTHER).unwrap().last, other);
        if restarts {
            cluster.kill(1);
            cluster.run(1, 1, default_settings(), [99; 32]);
            cluster.start_group(1, OTHER, StartMode::Restart);
        }

        cluster.start_group(1, GROUP, bootstrap(1..=2));
        let leader = cluster.wait_for_leader();
        cluster.assert_applies(leader, b"new", 100);
        assert!(cluster.applied(1).contains(&&b"kept"[..]));
        cluster.kill(1);
        cluster.start(1);
        cluster.wait_for_leader();
    }
}

/// Until the first server abandons the bootstrap, it keeps rejecting the new directories of the others.
#[test]
fn servers_may_abandon_a_bootstrap_in_any_order() {
    for order in [[1, 2, 3], [3, 2, 1]] {
        let mut cluster = stuck(3);
        cluster.waits_for_init = true;
        for id in [2, 3] {
            cluster.kill(id);
            cluster.start(id);
        }
        cluster.advance(3_000);

        for id in order {
            assert_eq!(cluster.abandon(id), STOPPED);
            cluster.start_group(id, GROUP, bootstrap(1..=3));
            cluster.advance(3_000);
        }
        cluster.wait_for_leader();
    }
}

#[test]
fn a_server_that_has_abandoned_a_bootstrap_notices_that_another_has_kept_it() {
    let mut cluster = stuck(2);
    cluster.waits_for_init = true;
    cluster.kill(2);
    cluster.start(2);
    assert_eq!(cluster.abandon(2), STOPPED);
    cluster.start_group(2, GROUP, bootstrap(1..=2));

    cluster.advance(30_000);
    let reason = cluster.status(2).not_bootstrapped.unwrap();
    assert!(reason.contains("has existed before"), "{reason}");
}

#[test]
fn abandoning_is_risky_if_the_missing_directories_form_a_majority() {
    assert_eq!(stuck(3).assess(), Abandonment::Risky(vec![ServerId(2), ServerId(3)]));
}

#[test]
fn a_group_that_has_had_a_leader_cannot_be_abandoned() {
    let mut cluster = Cluster::new(3);
    for id in [2, 3] {
        cluster.kill(id);
    }
    cluster.advance(3_000);
    assert_eq!(cluster.assess(), Abandonment::TooLate(ServerId(1)));
    assert!(matches!(cluster.abandon(1), End::Ended(Outcome::NotApplied(NotApplied::InvalidState(_)))));
}

#[test]
fn a_server_that_abandons_a_bootstrap_keeps_its_vote() {
    let mut cluster = Cluster::unstarted(2, 1, |_, _| ());
    for id in 1..=2 {
        cluster.run(id, id, default_settings(), [id as u8; 32]);
        cluster.start_group(id, GROUP, bootstrap(1..=2));
    }
    let has_voted = |cluster: &Cluster, id: u64| cluster.status(id).term > 0;
    while !(has_voted(&cluster, 1) && has_voted(&cluster, 2)) {
        if !cluster.deliver_one() {
            cluster.now = cluster.now + Duration::from_millis(5);
        }
    }
    cluster.cut_off(1);
    let voted = cluster.bootstrapped(2).raft.hard_state();
    assert!(voted.vote.is_some());

    assert_eq!(cluster.abandon(2), STOPPED);
    cluster.kill(2);
    cluster.held.clear();
    cluster.run(2, 2, default_settings(), [99; 32]);
    cluster.start_group(2, GROUP, bootstrap(1..=2));
    cluster.until_bootstrapped(2);
    assert_eq!(cluster.bootstrapped(2).raft.hard_state(), voted);
}

/// Returns five named servers. Only servers 2 and 3 have the entry of the lost coordinator, which server 11 succeeds.
/// The others will not accept that entry.
fn stuck_with_names() -> Cluster {
    let mut cluster = Cluster::with_slots(5);
    for slot in 1..=5 {
        cluster.start_at(slot, slot);
    }
    cluster.until_bootstrapped(1);
    for slot in [4, 5] {
        cluster.kill(slot);
    }
    for slot in [2, 3] {
        cluster.until_bootstrapped(slot);
    }
    for slot in 1..=3 {
        cluster.kill(slot);
    }
    for servers in [&[(1, 11), (4, 4), (5, 5)][..], &[(2, 2), (3, 3)]] {
        for &(slot, server) in servers {
            cluster.start_at(slot, server);
        }
        cluster.advance(SOON_MS);
    }
    assert_eq!((cluster.leader(), cluster.assess()), (None, Abandonment::Safe));
    cluster
}

#[test]
fn named_servers_bootstrap_again_on_the_same_connections() {
    let mut cluster = stuck_with_names();
    let servers = [11, 2, 3, 4, 5];
    for id in servers {
        assert_eq!(cluster.abandon(id), STOPPED);
    }
    for id in servers {
        cluster.start_group(id, GROUP, StartMode::Restart);
    }
    let leader = cluster.wait_for_leader();
    assert_eq!(cluster.voters_and_learners(leader), [vec![2, 3, 4, 5, 11], vec![]]);
    assert_eq!(cluster.events_with("violated the protocol"), [""; 0]);
}

#[test]
fn a_named_server_that_restarts_before_the_others_have_abandoned_still_bootstraps() {
    let mut cluster = stuck_with_names();
    for servers in [&[11, 4, 5][..], &[2, 3]] {
        for &id in servers {
            assert_eq!(cluster.abandon(id), STOPPED);
        }
        for &id in servers {
            cluster.start_group(id, GROUP, StartMode::Restart);
        }
        cluster.advance(SOON_MS);
    }
    let leader = cluster.wait_for_leader();
    assert_eq!(cluster.voters_and_learners(leader), [vec![2, 3, 4, 5, 11], vec![]]);
}
