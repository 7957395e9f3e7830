//! Executes the advice of `raftctl` after a disaster, and checks that it keeps every command that a survivor had.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use raft_engine::offline::{HistoryRecordKind, read_history};
use raft_engine::{Group, GroupId, MemberSpec, ServerId, StartMode};
use raft_tests::machine::List;
use raft_tests::wait::retry;

use crate::advice::all_advised;
use crate::cluster::{Cluster, RunResult, raftctl};

const GROUPS: std::ops::RangeInclusive<u64> = 1..=16;
const SURVIVORS: [u64; 2] = [1, 3];
const PATIENCE: Duration = Duration::from_secs(30);

/// Every fourth group is on all five servers. The others are on three neighbors, which include one survivor or both.
fn members(group: u64) -> BTreeSet<u64> {
    (0..if group.is_multiple_of(4) { 5 } else { 3 }).map(|offset| (group + offset) % 5 + 1).collect()
}

/// Opens these servers, and starts every group on them that can start.
fn start(cluster: &mut Cluster, ids: &[u64]) -> BTreeMap<(u64, u64), Group> {
    ids.iter().for_each(|&id| cluster.open(id));
    let mut started = BTreeMap::new();
    for group in GROUPS {
        let specs = members(group).into_iter().map(|id| MemberSpec::new(ServerId(id), cluster.address(id)));
        let mode = StartMode::Bootstrap { members: specs.collect(), settings: Default::default() };
        for &id in ids.iter().filter(|id| members(group).contains(id)) {
            let machine = List::new(&Default::default());
            let handle = cluster.node(id).server().start_group(GroupId(group), machine, mode.clone());
            started.extend(handle.map(|handle| ((group, id), handle)));
        }
    }
    started
}

fn commit(group: &Group, command: &str) {
    let session = group.session();
    retry(|| session.propose(command, PATIENCE));
}

fn commands(cluster: &Cluster, id: u64, group: u64) -> BTreeSet<Vec<u8>> {
    let records = read_history(Path::new(&cluster.directory(id)), GroupId(group), 0).unwrap().map(Result::unwrap);
    records.filter(|record| record.kind == HistoryRecordKind::Command).map(|record| record.data.to_vec()).collect()
}

#[test]
fn losing_three_of_five_servers_keeps_every_command_that_a_survivor_had() {
    let mut cluster = Cluster::stopped();
    let groups = start(&mut cluster, &[1, 2, 3, 4, 5]);
    let survivors_of = |group| Vec::from_iter(SURVIVORS.into_iter().filter(|id| members(group).contains(id)));
    for group in GROUPS {
        let mut survivors = survivors_of(group);
        survivors.iter().for_each(|&id| commit(&groups[&(group, id)], "early"));
        // The survivors take turns in missing the last command.
        if survivors.len() == 2 {
            groups[&(group, survivors.remove(group as usize / 4 % 2))].stop(PATIENCE).unwrap();
        }
        commit(&groups[&(group, survivors[0])], "late");
    }
    (1..=5).for_each(|id| cluster.stop(id));

    let inspect = format!("inspect {}", SURVIVORS.map(|id| cluster.directory(id)).join(" "));
    let advice = all_advised(RunResult::of(&mut raftctl(&inspect)).says(0, &["are lost for good: "]), "recover");
    let has_majority = |&group: &u64| 2 * survivors_of(group).len() > members(group).len();
    assert_eq!(advice.len(), GROUPS.filter(|group| !has_majority(group)).count(), "{advice:?}");
    for command in advice {
        RunResult::of(raftctl(&command).arg("--i-accept-that-data-may-be-lost"))
            .says(0, &["Keep the directories of the other servers"]);
    }
    assert_eq!(all_advised(&RunResult::of(&mut raftctl(&inspect)), "recover"), [""; 0]);

    let groups = start(&mut cluster, &SURVIVORS);
    for group in GROUPS {
        let leads =
            |&id: &u64| groups.get(&(group, id)).is_some_and(|it| it.status().unwrap().leader == Some(ServerId(id)));
        let leader = retry(|| SURVIVORS.into_iter().find(leads).ok_or("there is no leader"));
        commit(&groups[&(group, leader)], "new");
        assert_eq!(commands(&cluster, leader, group), ["early", "late", "new"].map(Vec::from).into(), "group {group}");
    }

    let status = cluster.until_says(SURVIVORS[1], "status", "raftctl add ");
    for add in all_advised(&status, "add ") {
        assert!(add.split(' ').nth(1).unwrap().parse::<u64>().unwrap() > 5, "a lost server had that ID: {add}");
    }
}

#[test]
fn a_server_restores_the_groups_of_other_servers_too() {
    let mut cluster = Cluster::stopped();
    let groups = start(&mut cluster, &[1, 2, 3, 4, 5]);
    for group in GROUPS {
        commit(&groups[&(group, *members(group).first().unwrap())], "early");
    }

    let [file, restored] = ["backup", "restored"].map(|name| cluster.path(name).display().to_string());
    cluster.change(*members(1).first().unwrap(), &format!("backup {file}"));
    let id = members(1).into_iter().find(|id| GROUPS.into_iter().any(|group| !members(group).contains(id))).unwrap();
    let restore = format!("restore {file} {restored} --id {id} --only-this-server --member-address 127.0.0.1:1");
    let advice = all_advised(RunResult::of(&mut raftctl(&restore)).says(0, &[]), "add");
    assert_eq!(advice.len(), GROUPS.flat_map(members).filter(|&member| member != id).count());
}
