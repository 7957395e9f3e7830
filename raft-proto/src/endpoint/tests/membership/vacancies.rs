//! Tests for how a recovered group gets its voters back.

use super::named::{AFTER_MS, SOON_MS};
use crate::endpoint::tests::*;
use crate::types::{MemberRole, Priority};

impl Cluster {
    /// Stops all three servers and recovers the group on server 1.
    fn recover_first(&mut self) {
        for id in 1..=3 {
            self.kill(id);
        }
        self.recover(1);
    }

    fn vacancies(&self) -> Vec<u64> {
        self.status(1).configuration.unwrap().vacancies.iter().map(|vacancy| vacancy.id.0).collect()
    }

    /// Adds an empty server with a fixed ID as a voter, and removes `replaced` in the same change.
    fn add_voter(&mut self, id: u64, replaced: Option<u64>) {
        self.start_joiner_with(id, id, &["host:1"]);
        let (role, priority, address) = (MemberRole::Voter, Priority::DEFAULT, format!("host:{id}"));
        let mut changes = vec![MemberChange::Add { id: ServerId(id), role, priority, address, metadata: Vec::new() }];
        changes.extend(replaced.map(|id| MemberChange::Remove { id: ServerId(id) }));
        let tag = self.submit(1, Request::ChangeMembers { changes });
        self.advance(SOON_MS);
        assert!(matches!(self.result_of(1, tag), Some(End::Ended(Outcome::MembersChanged { .. }))));
    }
}

fn recovered_with_fixed_ids() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.recover_first();
    cluster.start(1);
    cluster.wait_for_leader();
    assert_eq!(cluster.vacancies(), [2, 3]);
    cluster
}

#[test]
fn named_servers_and_witnesses_rejoin_in_any_order() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        let mut cluster = Cluster::with_named_witness();
        for slot in 1..=3 {
            cluster.start_at(slot, slot);
        }
        let leader = cluster.wait_for_leader();
        cluster.assert_applies(leader, b"kept", 100);
        cluster.recover_first();

        for slot in order {
            cluster.start_at(slot, if slot == 1 { 1 } else { 10 + slot });
            cluster.advance(AFTER_MS);
        }
        cluster.advance(SOON_MS);
        assert_eq!(
            (cluster.voters_and_learners(1), cluster.vacancies()),
            ([vec![1, 12, 13], vec![]], vec![]),
            "{order:?}"
        );
        assert_eq!(cluster.applied(12), [b"kept"]);
    }
}

#[test]
fn quiescent_groups_fill_their_vacancies() {
    let mut cluster = Cluster::with_slots(3);
    cluster.settings.get_mut(&1).unwrap().many_groups = 1;
    for slot in 1..=3 {
        cluster.start_at(slot, slot);
    }
    cluster.wait_for_leader();
    cluster.recover_first();
    for (slot, server) in [(1, 1), (2, 12), (3, 13)] {
        cluster.start_at(slot, server);
        cluster.advance(AFTER_MS);
    }
    assert_eq!(cluster.voters_and_learners(1), [vec![1, 12, 13], vec![]]);
}

#[test]
fn a_vacancy_is_filled_only_by_a_server_that_has_caught_up() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.recover_first();
    cluster.start_at(1, 1);
    cluster.start_at(2, 12);
    cluster.hold_learner(1, 12);
    cluster.advance(SOON_MS);
    assert_eq!((cluster.voters_and_learners(1), cluster.vacancies()), ([vec![1], vec![12]], vec![2, 3]));

    // The learner loses its volume as well.
    cluster.lose_volume(2, 22);
    cluster.advance(AFTER_MS + 2 * SOON_MS);
    assert_eq!((cluster.voters_and_learners(1), cluster.vacancies()), ([vec![1, 22], vec![]], vec![3]));
}

#[test]
fn a_vacancy_that_an_operator_removed_is_not_filled() {
    let mut cluster = Cluster::with_named_servers(3);
    cluster.recover_first();
    cluster.start_at(1, 1);
    cluster.wait_for_leader();
    assert!(cluster.change(vec![MemberChange::Remove { id: ServerId(3) }]).contains("MembersChanged"));
    cluster.start_at(3, 13);
    cluster.advance(AFTER_MS);
    assert_eq!((cluster.voters_and_learners(1), cluster.vacancies()), ([vec![1], vec![]], vec![2]));
}

#[test]
fn each_additional_voter_fills_one_vacancy() {
    let mut cluster = recovered_with_fixed_ids();
    cluster.add_voter(4, Some(3));
    assert_eq!(cluster.vacancies(), [2]);
    cluster.add_voter(5, Some(4));
    assert_eq!(cluster.vacancies(), [2], "the group has not gained a voter");
    cluster.add_voter(6, None);
    assert_eq!(cluster.vacancies(), []);
}

#[test]
fn a_second_recovery_keeps_the_vacancies_of_the_first() {
    let mut cluster = recovered_with_fixed_ids();
    cluster.add_voter(4, None);
    cluster.kill(4);
    cluster.recover_first();
    cluster.run(1, 1, default_settings(), [77; 32]);
    cluster.start_group(1, GROUP, StartMode::Restart);
    assert_eq!(cluster.vacancies(), [3, 4]);
}
