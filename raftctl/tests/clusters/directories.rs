//! Tests that the offline tools report everything that is wrong with a directory, and that their advice loses nothing.

use std::fs;
use std::path::{Path, PathBuf};

use raft_tests::wait::retry;

use crate::advice::all_advised;
use crate::cluster::{Cluster, RunResult, raftctl};

const BLOCK_BYTES: usize = 4096;

fn run(words: &str) -> RunResult {
    RunResult::of(&mut raftctl(words))
}

/// Returns the entries of a directory whose names satisfy `is_wanted`, in order.
fn find(directory: &str, is_wanted: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let mut paths =
        Vec::from_iter(entries.filter(|it| is_wanted(it.file_name().to_str().unwrap())).map(|it| it.path()));
    paths.sort_unstable();
    paths
}

fn change_file(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

/// Returns the offset of the batch that contains `text`.
fn batch_with(segment: &[u8], text: &str) -> usize {
    let at = segment.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
    (0..=at).step_by(BLOCK_BYTES).filter(|&block| segment[block..].starts_with(b"raftbtch")).last().unwrap()
}

#[test]
fn no_recovery_is_recommended_while_a_directory_is_unread() {
    let mut cluster = Cluster::without(&[2]);
    cluster.commit("only on 1 and 3");
    cluster.stop(3);

    let inspect = format!("inspect {} {}", cluster.directory(1), cluster.directory(2));
    let inspected = run(&inspect);
    assert_eq!(all_advised(inspected.says(1, &["No recovery is recommended"]), "recover"), [""; 0]);

    cluster.stop(1);
    let advice = all_advised(&run(&inspect), "recover");
    assert!(matches!(&advice[..], [command] if command.contains("--id 1")), "{advice:?}");
}

#[test]
fn no_server_starts_on_the_copy_saved_before_accepting_a_replayed_state() {
    let mut cluster = Cluster::without(&[1, 2, 3]);
    let directory = cluster.directory(1);
    let recover = all_advised(&run(&format!("inspect {directory}")), "recover").remove(0);
    run(&format!("{recover} --accept-replayed-state --i-accept-that-data-may-be-lost")).says(0, &[]);

    let mut config = cluster.config(1);
    config.data_dir = find(&directory, |name| name.starts_with("original-")).remove(0);
    let error = raft_engine::Server::open(config).err().expect("the copy is rejected");
    assert!(error.to_string().contains("a copy that a recovery saved"), "{error}");

    cluster.start(1);
    cluster.commit("on the recovered directory");
}

#[test]
fn log_reads_past_a_corrupt_batch_or_fails() {
    let mut cluster = Cluster::new();
    for command in ["first", "second", "third"] {
        cluster.commit(command);
    }
    cluster.stop(1);
    let directory = cluster.directory(1);
    let segment = find(&directory, |name| name.starts_with("segment-")).pop().unwrap();
    let [second, third] = ["second", "third"].map(|text| batch_with(&fs::read(&segment).unwrap(), text));

    change_file(&segment, |bytes| bytes[second + 20] ^= 1);
    run(&format!("log {directory}")).says(0, &["first", "second", "third"]);

    let intact = fs::read(&segment).unwrap();
    change_file(&segment, |bytes| bytes.truncate(third));
    run(&format!("log {directory}")).says(1, &["second", "the rest of the log cannot be read"]);
    fs::write(&segment, intact).unwrap();

    // Now the copy of the header is lost too.
    change_file(&segment, |bytes| bytes[second..third].fill(0));
    run(&format!("log {directory}")).says(1, &["first", "the rest of the log cannot be read"]);
    run(&format!("log {directory} --json")).says(1, &["the rest of the log cannot be read"]);
}

#[test]
fn a_gap_in_the_history_is_reported() {
    let mut cluster = Cluster::stopped();
    for id in 1..=3 {
        let mut config = cluster.config(id);
        config.set("segment_bytes", "1048576").unwrap();
        cluster.start_with(config);
    }

    let (directory, first) = (cluster.directory(1), cluster.commit("first"));
    let is_retired = |name: &str| name.starts_with("history-") && name.contains("-segment-");
    retry(|| {
        cluster.propose(1, 400 << 10);
        cluster.change(1, "snapshot");
        if find(&directory, is_retired).len() >= 2 { Ok(()) } else { Err("too few segments are retired") }
    });
    cluster.stop(1);
    let log = format!("log {directory} --json --from {first} --to {first}");
    run(&log).says(0, &[]);
    run(&format!("verify {directory}")).says(0, &["is intact"]);

    let retired = find(&directory, is_retired).remove(0);
    change_file(&retired, |bytes| bytes.truncate(batch_with(bytes, "first")));
    let name = retired.file_name().unwrap().to_str().unwrap();
    run(&log).says(1, &["earlier commands are missing", name]);
    run(&format!("log {directory} --to {first}")).says(1, &["earlier commands are missing"]);
    run(&format!("verify {directory}")).says(1, &["the history in", name]);
}
