//! Runs the test programs in tests/c and tests/cpp, which use the library through its headers.

use crate::support;

#[test]
fn misuse_returns_an_error() {
    support::run("abi/misuse");
}

#[test]
fn one_server_answers_every_call_and_restarts() {
    support::run("single");
}

#[test]
fn a_program_with_larger_structs_runs() {
    support::run("abi/strides");
}

/// Together, these programs use every struct.
#[test]
fn programs_run_with_a_library_whose_structs_have_grown() {
    assert_eq!(support::run("abi/grown"), "0\n");
    assert_eq!(support::run_with_grown_structs("abi/grown"), "8\n");
    let programs = "single members account tags timers digests coordination client directory polled evaluate simulate";
    for name in programs.split(' ') {
        support::run_with_grown_structs(name);
    }
}

#[test]
fn three_servers_lose_a_leader_but_no_data() {
    support::run("three");
}

#[test]
fn members_change_and_leadership_is_transferred() {
    support::run("members");
}

#[test]
fn a_timer_survives_a_stop_and_a_group_is_deleted() {
    support::run("timers");
}

#[test]
fn commands_are_evaluated_with_callbacks_and_in_poll_mode() {
    support::run("evaluate");
}

#[test]
fn a_program_gets_a_new_command_in_a_rolling_upgrade() {
    support::run("upgrade");
}

#[test]
fn an_application_may_dispatch_and_poll() {
    support::run("host");
}

#[test]
fn apply_learns_which_commands_were_submitted_here() {
    support::run("tags");
}

#[test]
fn a_simple_application_uses_sessions_and_single_buffer_snapshots() {
    support::run("account");
}

#[test]
fn a_diverged_replica_stops() {
    support::run("digests");
}

#[test]
fn simulation_finds_state_machine_bugs() {
    support::run("simulate");
}

#[test]
fn a_member_and_a_client_share_keys_and_locks() {
    support::run("coordination");
}

#[test]
fn a_client_proposes_queries_and_waits() {
    support::run("client");
}

#[test]
fn a_forked_child_cannot_use_the_server() {
    support::run("fork");
}

#[test]
fn a_forked_worker_keeps_no_lock_port_or_file() {
    support::run("worker");
}

#[test]
fn an_application_can_poll_for_work_instead_of_using_callbacks() {
    support::run("polled");
}

#[test]
fn close_completes_requests_with_unfinished_work() {
    support::run("closing");
}

#[test]
fn any_reason_string_reaches_the_caller() {
    support::run("reasons");
}

#[test]
fn a_program_may_close_its_server_when_it_exits() {
    support::run("exit");
}

#[test]
fn every_request_completes_once_while_the_server_closes() {
    support::run("race");
}

#[test]
fn a_group_that_lost_its_quorum_is_recovered_from_one_directory() {
    support::run("directory");
}

#[test]
fn cpp_propagates_results_and_exceptions() {
    support::run_cpp("raft-ffi/tests/cpp/account.cpp", &[], &[]);
}

#[test]
fn cpp_servers_change_members_leader_and_thread() {
    support::run_cpp("raft-ffi/tests/cpp/cluster.cpp", &[], &[]);
}

#[test]
fn cpp_simulates_and_recovers_directories() {
    support::run_cpp("raft-ffi/tests/cpp/tools.cpp", &[], &[]);
}

#[test]
fn cpp_has_versions_and_backups() {
    support::run_cpp("raft-ffi/tests/cpp/upgrade.cpp", &[], &[]);
}

#[test]
fn cpp_evaluates_commands() {
    support::run_cpp("raft-ffi/tests/cpp/evaluate.cpp", &[], &[]);
}

#[test]
fn cpp_has_timers_and_deletes_a_group() {
    support::run_cpp("raft-ffi/tests/cpp/timers.cpp", &[], &[]);
}

#[test]
fn cpp_has_a_client() {
    support::run_cpp("raft-ffi/tests/cpp/client.cpp", &[], &[]);
}

#[test]
fn cpp_has_keys_and_locks() {
    support::run_cpp("raft-ffi/tests/cpp/coordination.cpp", &[], &[]);
}

/// `make campaign-sanitizers` runs this program for longer, with an instrumented library.
#[test]
fn random_calls_from_many_threads_complete_while_everything_closes() {
    support::run_cpp("raft-ffi/tests/cpp/stress.cpp", &[], &[]);
}

#[test]
fn cpp_follows_placements_and_discards_a_group() {
    support::run_cpp("raft-ffi/tests/cpp/placement.cpp", &[], &[]);
}

#[test]
fn cpp_has_file_snapshots_and_computes_digests_only_for_checks() {
    support::run_cpp("raft-ffi/tests/cpp/database.cpp", &[], &[]);
}

#[test]
fn cpp_without_exceptions_returns_results() {
    support::run_cpp("raft-ffi/tests/cpp/results.cpp", &["-fno-exceptions", "-fno-rtti"], &[]);
}

#[test]
fn the_cpp_header_shows_the_counter_example() {
    let (header, example) = (support::read("include/raft/raft.hpp"), support::read("examples/counter.cpp"));
    let (_, rest) = header.split_once("A COMPLETE PROGRAM").unwrap();
    let (program, _) = rest.split_once("\n *\n * THE CLASSES").unwrap();
    let lines: Vec<_> = program.lines().skip(2).map(|line| line.strip_prefix(" *   ").unwrap_or("")).collect();
    let expected: Vec<_> = example.lines().skip_while(|line| !line.starts_with("#include")).collect();
    assert_eq!(lines, expected);
}
