//! Tests for a server whose disk stalls while the rest of the group continues.

use crate::endpoint::tests::*;

/// Longer than `disk_stall_timeout`.
const STALL_MS: u64 = 1_010;

#[test]
fn a_stalled_follower_fails_pending_requests_and_rejects_new_ones() {
    let mut cluster = Cluster::new(3);
    let (leader, stalled, _) = cluster.roles();
    cluster.slow_log = Some((stalled, Vec::new()));
    let pending = cluster.propose_one(stalled, b"open");
    cluster.advance(900);
    assert_eq!((cluster.result_of(stalled, pending), cluster.applied(leader)), (None, vec![&b"open"[..]]));
    cluster.advance(200);
    assert_eq!(cluster.result_of(stalled, pending), Some(&End::Ended(Outcome::Unknown(Unknown::DiskStalled))));

    let requests = [
        cluster.propose_one(stalled, b"new"),
        cluster.read(stalled),
        cluster.submit(stalled, Request::Read { consistency: Consistency::AtLeast(u64::MAX) }),
    ];
    cluster.settle();
    for request in requests {
        assert_eq!(cluster.result_of(stalled, request), Some(&refused(NotApplied::DiskStalled)));
    }
    let stale = cluster.submit(stalled, Request::Read { consistency: Consistency::Stale });
    cluster.settle();
    assert_eq!(cluster.result_of(stalled, stale), Some(&End::Read(ReadPoint::Index(0))));
    assert_eq!(cluster.leader(), Some(leader));

    cluster.complete_slow_work();
    cluster.settle();
    cluster.assert_applies(stalled, b"again", 200);
    assert_eq!(cluster.applied(stalled), [&b"open"[..], b"again"]);
}

#[test]
fn a_stalled_leader_is_replaced_within_an_iteration() {
    let mut cluster = Cluster::new(3);
    let (stalled, ..) = cluster.roles();
    cluster.slow_log = Some((stalled, Vec::new()));
    let pending = cluster.propose_one(stalled, b"open");
    cluster.advance(990);
    assert_eq!(cluster.leader(), Some(stalled), "heartbeats continue while the disk is slow");
    cluster.advance(20);
    let leader = cluster.leader().expect("the group is never without a leader");
    assert_ne!(leader, stalled);
    assert_eq!(cluster.result_of(stalled, pending), Some(&End::Ended(Outcome::Unknown(Unknown::DiskStalled))));
    cluster.assert_applies(leader, b"next", 10);
    assert_eq!(cluster.applied(leader), [&b"open"[..], b"next"]);
}

#[test]
fn a_large_write_is_not_a_stall() {
    let mut cluster = Cluster::with_settings(3, |_, settings| {
        settings.max_entry_bytes = 16 << 20;
        settings.segment_bytes = 64 << 20;
    });
    let (leader, ..) = cluster.roles();
    cluster.slow_log = Some((leader, Vec::new()));
    cluster.propose_one(leader, &vec![7; 16 << 20]);
    cluster.advance(1_900);
    assert_eq!(cluster.leader(), Some(leader), "a disk may take a second for 16 MB");
    cluster.advance(300);
    assert_ne!(cluster.leader(), Some(leader));
}

#[test]
fn a_delayed_event_loop_is_not_mistaken_for_a_disk_stall() {
    let mut cluster = Cluster::new(1);
    cluster.wait_for_leader();
    cluster.slow_log = Some((1, Vec::new()));
    let pending = cluster.propose_one(1, b"open");
    cluster.settle();
    for _ in 0..8 {
        cluster.now = cluster.now + Duration::from_millis(STALL_MS);
        cluster.end_iteration(1);
    }
    assert_eq!(cluster.result_of(1, pending), None);
    cluster.advance(STALL_MS);
    assert_eq!(cluster.result_of(1, pending), Some(&End::Ended(Outcome::Unknown(Unknown::DiskStalled))));
}

/// Each step of a segment rotation takes one iteration, and iterations are long on a server with thousands of groups.
/// Transferring the leadership of all those groups would make them even longer.
#[test]
fn a_rotation_is_not_a_stall_while_its_steps_complete() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.slow_jobs = Some((leader, Vec::new()));
    let fill_a_segment = |cluster: &mut Cluster| {
        for _ in 0..11 {
            cluster.propose_one(leader, &[7; 100_000]);
        }
    };

    fill_a_segment(&mut cluster);
    let mut steps = 0;
    while cluster.applied(leader).len() < 11 {
        cluster.advance(600);
        assert_eq!(cluster.leader(), Some(leader), "after {steps} steps");
        for (id, work) in std::mem::take(&mut cluster.slow_jobs.as_mut().expect("jobs are delayed").1) {
            let result = cluster.disk(leader).perform(work);
            cluster.handle(leader, Event::Disk { id, result });
        }
        cluster.settle();
        steps += 1;
    }
    assert!(steps >= 3, "{steps}");

    fill_a_segment(&mut cluster);
    cluster.advance(1_200);
    assert_ne!(cluster.leader(), Some(leader));
}

#[test]
fn a_follower_reports_its_full_disk() {
    let mut cluster = Cluster::new(3);
    let (_, full, _) = cluster.roles();
    cluster.disk(full).is_full = true;
    // The follower fills its current segment and cannot allocate another.
    for _ in 0..12 {
        cluster.propose_one(full, &vec![7; 100_000]);
        cluster.settle();
    }
    cluster.advance(STALL_MS);
    assert_eq!(cluster.propose_and_settle(full, b"new"), Some(&refused(NotApplied::DiskFull)));
}

#[test]
fn a_single_server_leads_again_when_its_disk_responds() {
    let mut cluster = Cluster::new(1);
    cluster.slow_log = Some((1, Vec::new()));
    let pending = cluster.propose_one(1, b"open");
    cluster.advance(5_000);
    assert_eq!(cluster.result_of(1, pending), Some(&End::Ended(Outcome::Unknown(Unknown::DiskStalled))));
    cluster.complete_slow_work();
    cluster.settle();
    assert!(matches!(cluster.propose_and_settle(1, b"next"), Some(End::Applied(..))));
}

#[test]
fn a_closing_server_does_not_warn_about_the_spare_file_that_it_stops_filling() {
    let mut cluster = Cluster::new(1);
    let id = cluster.wait_for_leader();
    cluster.slow_jobs = Some((id, Vec::new()));
    let fills = |(_, work): &(_, DiskWork)| {
        matches!(work, DiskWork::Job(steps)
            if matches!(steps[0], DiskStep::CreateBlank { .. } | DiskStep::WriteBlank { .. }))
    };
    let (fill, _) = (0..1_000)
        .find_map(|_| {
            cluster.propose_and_settle(id, &[7; 5_000]);
            cluster.slow_jobs.as_ref()?.1.iter().find(|job| fills(job)).cloned()
        })
        .expect("a spare file is filled");

    // The log stays open until it has written the second command.
    cluster.slow_log = Some((id, Vec::new()));
    cluster.propose_and_settle(id, b"being written");
    cluster.propose_and_settle(id, b"waiting");
    cluster.handle(id, Event::Close);
    cluster.flush(id);

    let file = crate::types::FileName("spare".into());
    let error = crate::types::DiskError { action: "write", file, message: "the server is closing".into() };
    cluster.handle(id, Event::Disk { id: fill, result: Err(error) });
    let effects = cluster.flush(id);
    let is_warning = |effect: &Effect| matches!(effect, Effect::HostEvent(HostEvent::Warning { .. }));
    assert!(!effects.iter().any(is_warning), "{effects:?}");
}
