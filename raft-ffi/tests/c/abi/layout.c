/* The layout of every struct. Made by `make header`. Do not edit. */
#include <raft/unstable/bindings.h>
#include <raft/unstable/simulator.h>

#define SIZE(type, size) _Static_assert(sizeof(type) == (size), #type " has the wrong size")
#define AT(type, field, offset) _Static_assert(offsetof(type, field) == (offset), #type "." #field " has moved")

SIZE(raft_setting, 16);
AT(raft_setting, key, 0);
AT(raft_setting, value, 8);

SIZE(raft_member_change, 64);
AT(raft_member_change, kind, 0);
AT(raft_member_change, role, 4);
AT(raft_member_change, priority, 8);
AT(raft_member_change, reserved0, 12);
AT(raft_member_change, id, 16);
AT(raft_member_change, address, 24);
AT(raft_member_change, metadata, 32);
AT(raft_member_change, metadata_length, 40);
AT(raft_member_change, settings, 48);
AT(raft_member_change, setting_count, 56);

SIZE(raft_proposal, 32);
AT(raft_proposal, tag, 0);
AT(raft_proposal, data, 8);
AT(raft_proposal, length, 16);
AT(raft_proposal, min_version, 24);
AT(raft_proposal, reserved0, 28);

SIZE(raft_read, 40);
AT(raft_read, tag, 0);
AT(raft_read, consistency, 8);
AT(raft_read, reserved0, 12);
AT(raft_read, revision, 16);
AT(raft_read, data, 24);
AT(raft_read, length, 32);

SIZE(raft_completion, 72);
AT(raft_completion, tag, 0);
AT(raft_completion, outcome, 8);
AT(raft_completion, status, 12);
AT(raft_completion, revision, 16);
AT(raft_completion, term, 24);
AT(raft_completion, result, 32);
AT(raft_completion, result_length, 40);
AT(raft_completion, leader, 48);
AT(raft_completion, index, 56);
AT(raft_completion, rejection_code, 64);
AT(raft_completion, reserved0, 68);

SIZE(raft_member, 72);
AT(raft_member, id, 0);
AT(raft_member, address, 8);
AT(raft_member, metadata, 16);
AT(raft_member, metadata_length, 24);
AT(raft_member, role, 32);
AT(raft_member, priority, 36);
AT(raft_member, target_role, 40);
AT(raft_member, is_voting, 44);
AT(raft_member, durable_index, 48);
AT(raft_member, lag_ms, 56);
AT(raft_member, is_alive, 64);
AT(raft_member, is_witness, 68);

SIZE(raft_group_options, 104);
AT(raft_group_options, size, 0);
AT(raft_group_options, group, 8);
AT(raft_group_options, mode, 16);
AT(raft_group_options, reserved0, 20);
AT(raft_group_options, members, 24);
AT(raft_group_options, member_count, 32);
AT(raft_group_options, member_stride, 40);
AT(raft_group_options, applied_revision, 48);
AT(raft_group_options, settings, 56);
AT(raft_group_options, setting_count, 64);
AT(raft_group_options, contacts, 72);
AT(raft_group_options, contact_count, 80);
AT(raft_group_options, backup_path, 88);
AT(raft_group_options, backup_group, 96);

SIZE(raft_item, 56);
AT(raft_item, key, 0);
AT(raft_item, value, 8);
AT(raft_item, value_length, 16);
AT(raft_item, revision, 24);
AT(raft_item, created, 32);
AT(raft_item, lease, 40);
AT(raft_item, is_lock, 48);
AT(raft_item, is_deleted, 52);

SIZE(raft_op, 64);
AT(raft_op, kind, 0);
AT(raft_op, reserved0, 4);
AT(raft_op, key, 8);
AT(raft_op, value, 16);
AT(raft_op, value_length, 24);
AT(raft_op, revision, 32);
AT(raft_op, lease, 40);
AT(raft_op, start_after, 48);
AT(raft_op, limit, 56);

SIZE(raft_replica_digest, 56);
AT(raft_replica_digest, server, 0);
AT(raft_replica_digest, answer, 8);
AT(raft_replica_digest, differs, 12);
AT(raft_replica_digest, digest, 16);
AT(raft_replica_digest, sessions, 48);
AT(raft_replica_digest, reserved0, 52);

SIZE(raft_directory_group, 144);
AT(raft_directory_group, size, 0);
AT(raft_directory_group, cluster, 8);
AT(raft_directory_group, server, 16);
AT(raft_directory_group, group, 24);
AT(raft_directory_group, last_term, 32);
AT(raft_directory_group, last_index, 40);
AT(raft_directory_group, commit_index, 48);
AT(raft_directory_group, term, 56);
AT(raft_directory_group, snapshot_index, 64);
AT(raft_directory_group, voters, 72);
AT(raft_directory_group, voter_count, 80);
AT(raft_directory_group, lineage, 88);
AT(raft_directory_group, recovered, 120);
AT(raft_directory_group, reserved0, 124);
AT(raft_directory_group, entries_after_corruption, 128);
AT(raft_directory_group, standing, 136);

SIZE(raft_event, 56);
AT(raft_event, size, 0);
AT(raft_event, kind, 8);
AT(raft_event, role, 12);
AT(raft_event, term, 16);
AT(raft_event, leader, 24);
AT(raft_event, server, 32);
AT(raft_event, message, 40);
AT(raft_event, index, 48);

SIZE(raft_metrics, 136);
AT(raft_metrics, size, 0);
AT(raft_metrics, proposals, 8);
AT(raft_metrics, applied, 16);
AT(raft_metrics, unapplied_entries, 24);
AT(raft_metrics, campaigns, 32);
AT(raft_metrics, leader_changes, 40);
AT(raft_metrics, snapshots, 48);
AT(raft_metrics, snapshot_lag_entries, 56);
AT(raft_metrics, commits, 64);
AT(raft_metrics, commit_total_us, 72);
AT(raft_metrics, commit_p50_us, 80);
AT(raft_metrics, commit_p99_us, 88);
AT(raft_metrics, syncs, 96);
AT(raft_metrics, sync_total_us, 104);
AT(raft_metrics, sync_p50_us, 112);
AT(raft_metrics, sync_p99_us, 120);
AT(raft_metrics, queued_bytes, 128);

SIZE(raft_time, 16);
AT(raft_time, log_time, 0);
AT(raft_time, wall_time, 8);

SIZE(raft_work_item, 96);
AT(raft_work_item, revision, 0);
AT(raft_work_item, term, 8);
AT(raft_work_item, log_time, 16);
AT(raft_work_item, tag, 24);
AT(raft_work_item, index, 32);
AT(raft_work_item, leader, 40);
AT(raft_work_item, offset, 48);
AT(raft_work_item, length, 56);
AT(raft_work_item, status, 64);
AT(raft_work_item, outcome, 68);
AT(raft_work_item, rejection_code, 72);
AT(raft_work_item, client_length, 76);
AT(raft_work_item, wall_time, 80);
AT(raft_work_item, flags, 88);
AT(raft_work_item, version, 92);

SIZE(raft_work, 112);
AT(raft_work, size, 0);
AT(raft_work, kind, 8);
AT(raft_work, may_wait, 12);
AT(raft_work, group, 16);
AT(raft_work, items, 24);
AT(raft_work, item_count, 32);
AT(raft_work, data, 40);
AT(raft_work, length, 48);
AT(raft_work, revision, 56);
AT(raft_work, log_time, 64);
AT(raft_work, event, 72);
AT(raft_work, writer, 80);
AT(raft_work, wall_time, 88);
AT(raft_work, client, 96);
AT(raft_work, waited_through, 104);

SIZE(raft_work_result, 24);
AT(raft_work_result, offset, 0);
AT(raft_work_result, length, 8);
AT(raft_work_result, rejection_code, 16);
AT(raft_work_result, is_rejected, 20);

SIZE(raft_work_answer, 96);
AT(raft_work_answer, size, 0);
AT(raft_work_answer, results, 8);
AT(raft_work_answer, result_count, 16);
AT(raft_work_answer, result_stride, 24);
AT(raft_work_answer, data, 32);
AT(raft_work_answer, length, 40);
AT(raft_work_answer, failure, 48);
AT(raft_work_answer, keys, 56);
AT(raft_work_answer, key_count, 64);
AT(raft_work_answer, deadline, 72);
AT(raft_work_answer, effects, 80);
AT(raft_work_answer, effect_count, 88);

SIZE(raft_command, 72);
AT(raft_command, revision, 0);
AT(raft_command, term, 8);
AT(raft_command, log_time, 16);
AT(raft_command, data, 24);
AT(raft_command, length, 32);
AT(raft_command, tag, 40);
AT(raft_command, flags, 48);
AT(raft_command, version, 52);
AT(raft_command, wall_time, 56);
AT(raft_command, client, 64);

SIZE(raft_query, 72);
AT(raft_query, size, 0);
AT(raft_query, data, 8);
AT(raft_query, length, 16);
AT(raft_query, revision, 24);
AT(raft_query, log_time, 32);
AT(raft_query, wall_time, 40);
AT(raft_query, client, 48);
AT(raft_query, waited_through, 56);
AT(raft_query, may_wait, 64);
AT(raft_query, reserved0, 68);

SIZE(raft_state_machine, 176);
AT(raft_state_machine, size, 0);
AT(raft_state_machine, command_stride, 8);
AT(raft_state_machine, completion_stride, 16);
AT(raft_state_machine, user, 24);
AT(raft_state_machine, destroy, 32);
AT(raft_state_machine, apply, 40);
AT(raft_state_machine, query, 48);
AT(raft_state_machine, save, 56);
AT(raft_state_machine, snapshot_begin, 64);
AT(raft_state_machine, snapshot_write, 72);
AT(raft_state_machine, snapshot_release, 80);
AT(raft_state_machine, restore, 88);
AT(raft_state_machine, completed, 96);
AT(raft_state_machine, event, 104);
AT(raft_state_machine, digest, 112);
AT(raft_state_machine, snapshot_files, 120);
AT(raft_state_machine, validate, 128);
AT(raft_state_machine, deadline, 136);
AT(raft_state_machine, upgrade, 144);
AT(raft_state_machine, version, 152);
AT(raft_state_machine, oldest_version, 156);
AT(raft_state_machine, set_group_version, 160);
AT(raft_state_machine, evaluate, 168);

SIZE(raft_simulation_options, 56);
AT(raft_simulation_options, size, 0);
AT(raft_simulation_options, user, 8);
AT(raft_simulation_options, command, 16);
AT(raft_simulation_options, query, 24);
AT(raft_simulation_options, model, 32);
AT(raft_simulation_options, first_seed, 40);
AT(raft_simulation_options, seeds, 48);

SIZE(raft_server_info, 352);
AT(raft_server_info, size, 0);
AT(raft_server_info, id, 8);
AT(raft_server_info, identity, 16);
AT(raft_server_info, incarnation, 32);
AT(raft_server_info, port, 40);
AT(raft_server_info, disk, 44);
AT(raft_server_info, log_recovered, 48);
AT(raft_server_info, stopped, 52);
AT(raft_server_info, closed, 56);
AT(raft_server_info, client_port, 60);
AT(raft_server_info, queued_bytes, 64);
AT(raft_server_info, connected_peers, 72);
AT(raft_server_info, log_writes, 80);
AT(raft_server_info, log_bytes, 88);
AT(raft_server_info, stopped_reason, 96);

SIZE(raft_group_info, 1200);
AT(raft_group_info, size, 0);
AT(raft_group_info, group, 8);
AT(raft_group_info, role, 16);
AT(raft_group_info, stopped, 20);
AT(raft_group_info, term, 24);
AT(raft_group_info, leader, 32);
AT(raft_group_info, last_index, 40);
AT(raft_group_info, durable_index, 48);
AT(raft_group_info, commit_index, 56);
AT(raft_group_info, applied_index, 64);
AT(raft_group_info, snapshot_index, 72);
AT(raft_group_info, stopped_reason, 80);
AT(raft_group_info, removed_index, 336);
AT(raft_group_info, transferring_to, 344);
AT(raft_group_info, highest_id, 352);
AT(raft_group_info, change_phase, 360);
AT(raft_group_info, health, 364);
AT(raft_group_info, change_deadline, 368);
AT(raft_group_info, diverged_index, 376);
AT(raft_group_info, digest_index, 384);
AT(raft_group_info, check_result, 392);
AT(raft_group_info, ready, 396);
AT(raft_group_info, first_index, 400);
AT(raft_group_info, applied_revision, 408);
AT(raft_group_info, not_bootstrapped_reason, 416);
AT(raft_group_info, leader_silence_ms, 672);
AT(raft_group_info, damage, 680);
AT(raft_group_info, version, 936);
AT(raft_group_info, format, 940);
AT(raft_group_info, outdated_reason, 944);

int main(void) {
    return 0;
}
