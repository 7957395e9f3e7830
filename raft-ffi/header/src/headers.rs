//! Assigns each declaration to a header and section. The preamble of each header is in `openings/`.

use std::collections::BTreeMap;

use crate::comment::WIDTH_COLUMNS;

struct Header {
    /// Path relative to include/raft.
    path: &'static str,
    /// The introductory comment, followed by the includes.
    opening: &'static str,
    /// Section titles and their declarations. Functions and types are listed without the `raft_` prefix. An enum is
    /// listed by the first word of its constants, and a macro by its full name without `RAFT_`.
    sections: &'static [(&'static str, &'static str)],
}

const HEADERS: [Header; 9] = [
    Header {
        path: "raft.h",
        opening: include_str!("openings/raft.h"),
        sections: &[
            ("Version", "VERSION_MAJOR VERSION_MINOR VERSION_PATCH library_version"),
            (
                "Errors",
                "ERR OUTCOME error error_code error_message error_outcome error_leader error_rejection_code \
                 error_free status_retriable",
            ),
            (
                "Opening a server",
                "config config_new config_set LOG config_set_log config_free server server_open server_free",
            ),
            (
                "State machine",
                "command query apply_results reply snapshot_reader state_machine apply_results_set \
                 apply_results_reject reply_set snapshot_reader_read_to_end snapshot_reader_version fail",
            ),
            ("Starting a group", "group member setting START EXISTING group_options server_start_group"),
            (
                "Proposing and reading",
                "result group_propose READ group_query group_read_barrier result_data result_length result_revision \
                 result_free",
            ),
            ("Sessions", "session session_new session_propose session_free"),
        ],
    },
    Header {
        path: "submit.h",
        opening: include_str!("openings/submit.h"),
        sections: &[
            (
                "Asynchronous requests",
                "completion proposal group_propose_submit session_propose_submit read group_query_submit \
                 group_read_barrier_submit",
            ),
            ("Command flags and timers", "COMMAND time"),
            ("Queries that wait", "reply_wait apply_results_wake"),
            ("Event loops", "server_dispatch descriptor server_descriptor"),
        ],
    },
    Header {
        path: "snapshot.h",
        opening: include_str!("openings/snapshot.h"),
        sections: &[
            ("Taking a snapshot", "group_snapshot group_snapshot_submit snapshot_files snapshot_files_add"),
            (
                "Restoring",
                "snapshot_reader_read snapshot_reader_directory snapshot_reader_length snapshot_reader_revision \
                 snapshot_reader_term",
            ),
            ("Backups", "group_backup"),
        ],
    },
    Header {
        path: "client.h",
        opening: include_str!("openings/client.h"),
        sections: &[
            (
                "Clients",
                "client client_connect client_propose client_query client_lineage client_credentials_expiry \
                 client_close client_free",
            ),
            (
                "Asynchronous requests",
                "client_propose_submit client_query_submit client_cancel client_dispatch client_descriptor",
            ),
        ],
    },
    Header {
        path: "admin.h",
        opening: include_str!("openings/admin.h"),
        sections: &[
            ("Settings", "server_set group_setting SECRET secret_generate server_reload_credentials"),
            ("Events", "EVENT event group_events"),
            (
                "Status",
                "STATUS DISK ROLE HEALTH PHASE server_info group_info server_status group_status \
                 group_wait_for_leader group_time result_term metrics group_metrics server_metrics \
                 library_version_text ENUM enum_name",
            ),
            (
                "Membership and leadership",
                "MEMBER PRIORITY members group_members members_count members_at members_find members_free CHANGE \
                 member_change group_change_members group_change_members_submit group_cancel_change \
                 group_cancel_change_submit group_transfer_leadership group_transfer_leadership_submit \
                 group_cancel_transfer group_cancel_transfer_submit",
            ),
            ("Many groups", "PLACEMENT server_placements server_next_placement server_discard_group"),
            (
                "Closing, stopping and deleting",
                "server_close group_stop group_stop_submit group_delete group_delete_submit group_free",
            ),
            (
                "Consistency checks",
                "CHECK DIGEST consistency_check replica_digest group_check_consistency \
                 group_check_consistency_submit group_last_consistency_check consistency_check_index \
                 consistency_check_result consistency_check_count consistency_check_at consistency_check_free",
            ),
            (
                "Offline inspection and recovery",
                "directory_group directory_inspect RECOVER directory_recover recovery_warning",
            ),
        ],
    },
    Header {
        path: "coordination.h",
        opening: include_str!("openings/coordination.h"),
        sections: &[
            (
                "Clients",
                "kv kv_response item server_start_coordination kv_connect kv_group kv_members kv_metrics kv_free \
                 kv_response_revision kv_response_count kv_response_at kv_response_free",
            ),
            ("Keys", "OP op kv_txn WATCH kv_watch"),
            (
                "Leases, elections and locks",
                "LEASE lease_grant lock_acquire lease_renew lease_release lease_remaining_ms lease_wait_lost",
            ),
        ],
    },
    Header {
        path: "evaluate.h",
        opening: include_str!("openings/evaluate.h"),
        sections: &[("Effects", "apply_results_set_effect")],
    },
    Header {
        path: "unstable/bindings.h",
        opening: include_str!("openings/bindings.h"),
        sections: &[
            (
                "Poll mode",
                "WORK snapshot_writer work_item work work_result work_answer server_start_polled_group \
                 server_start_polled_evaluating_group server_poll client_poll \
                 work_done work_read snapshot_writer_write snapshot_writer_end",
            ),
            ("Packed proposals", "group_propose_packed client_propose_packed"),
            ("Resumable lock acquisition", "lock_wait lock_withdraw"),
        ],
    },
    Header {
        path: "unstable/simulator.h",
        opening: include_str!("openings/simulator.h"),
        sections: &[(
            "Testing your state machine",
            "DIFFERENCE simulation_report simulation_options simulate simulation_report_difference \
                 simulation_report_seed simulation_report_text simulation_report_free",
        )],
    },
];

/// Returns the name under which `HEADERS` lists a declaration.
fn name_of(declaration: &str) -> Option<&str> {
    let is_comment = |line: &&str| line.trim_start().starts_with(['/', '*']);
    let code = declaration.lines().filter(|line| !is_comment(line)).find(|line| *line != "enum {")?;
    let word = |text| str::split(text, |c: char| !c.is_alphanumeric() && c != '_').next();
    if let Some(constant) = code.strip_prefix("    RAFT_") {
        return if constant.starts_with("OK ") { Some("ERR") } else { constant.split('_').next() };
    }
    match code.split_once('(') {
        Some((head, _)) => Some(head.rsplit_once("raft_")?.1),
        None => word(code.split_once("RAFT_").or(code.split_once("raft_"))?.1),
    }
}

/// Returns the path and contents of each header. `program` is the example at the top of raft.h.
pub(crate) fn files(declarations: &str, program: &str) -> Result<Vec<(String, String)>, String> {
    let mut left = BTreeMap::new();
    for declaration in declarations.trim_end().split("\n\n") {
        left.insert(name_of(declaration).ok_or(format!("cannot find a name in: {declaration}"))?, declaration);
    }

    let program: Vec<String> = program.lines().map(|line| format!(" *   {line}").trim_end().to_owned()).collect();
    let mut files = Vec::new();
    for Header { path, opening, sections } in HEADERS {
        let guard = format!("RAFT_{}", path.replace(['/', '.'], "_").to_uppercase());
        let (comment, includes) =
            opening.split_once("\n */\n").ok_or(format!("the opening of {path} has no comment"))?;
        let comment = comment.replace(" *   PROGRAM", &program.join("\n"));
        let mut text = format!("{comment}\n */\n#ifndef {guard}\n#define {guard}\n{includes}\n");
        text.push_str("#ifdef __cplusplus\nextern \"C\" {\n#endif\n");

        for (title, names) in sections {
            text.push_str(&format!("\n/* ---- {title} {} */\n", "-".repeat(WIDTH_COLUMNS - 12 - title.len())));
            for name in names.split(' ') {
                let declaration = left.remove(name).ok_or(format!("{path}: raft-ffi does not export {name}"))?;
                text.push_str(&format!("\n{declaration}\n"));
            }
        }
        text.push_str(&format!("\n#ifdef __cplusplus\n}}\n#endif\n\n#endif /* {guard} */\n"));

        // The preamble may forward-declare a struct from another header. Refer to it by tag, because C99 does not allow
        // a repeated typedef.
        for name in includes.lines().filter_map(|line| line.strip_prefix("struct ")?.strip_suffix(';')) {
            text = text.replace(&format!(" {name} *"), &format!(" struct {name} *"));
        }

        if let Some(line) = text.lines().find(|line| line.len() > WIDTH_COLUMNS) {
            return Err(format!("{path}: this line has more than {WIDTH_COLUMNS} columns: {line}"));
        }
        files.push((format!("include/raft/{path}"), text));
    }

    match left.first_key_value() {
        Some((name, _)) => Err(format!("add {name} to a header, in raft-ffi/header/src/headers.rs")),
        None => Ok(files),
    }
}
