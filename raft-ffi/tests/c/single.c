/* Tests a single-server group: every call, its outcomes, and the state after a restart. */
#include "support.h"

static raft_server *server;
static raft_group *group;

static size_t apply_too_much(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    (void)user, (void)commands, (void)results;
    return count + 1;
}

/* In a callback, blocking calls are rejected but submit calls work. */
static void from_callback(journal *j, const raft_completion *completion) {
    raft_server *other = NULL;
    raft_group *second = NULL;
    raft_result *result = NULL;
    raft_group_options start = {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_RESTART};
    if (completion->tag != 1000) return;

    FAILS(RAFT_ERR_IN_CALLBACK, raft_server_close(server, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_server_free(server, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_group_propose(group, NULL, 0, -1, NULL, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_group_query(group, RAFT_READ_STALE, 0, NULL, 0, -1, &result, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_group_read_barrier(group, RAFT_READ_STALE, 0, -1, NULL, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_group_snapshot(group, -1, NULL, &error));
    raft_member_change change = {.kind = RAFT_CHANGE_REMOVE, .id = 1};
    FAILS(RAFT_ERR_IN_CALLBACK,
          raft_group_change_members(group, &change, 1, sizeof(raft_member_change), 0, NULL, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_group_cancel_change(group, -1, NULL, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_group_transfer_leadership(group, 0, 0, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_group_cancel_transfer(group, -1, &error));
    FAILS(RAFT_ERR_IN_CALLBACK, raft_server_dispatch(server, 0, -1, -1, NULL, &error));

    raft_config *config = config_of(2);
    FAILS(RAFT_ERR_IN_CALLBACK, raft_server_open(config, &other, &error));
    raft_config_free(config);
    raft_state_machine machine = journal_machine(j);
    machine.destroy = NULL;
    FAILS(RAFT_ERR_IN_CALLBACK, raft_server_start_group(server, &start, &machine, &second, &error));

    CHECK(group_info(group).role == RAFT_ROLE_LEADER);
    raft_proposal proposal = text_proposal(1001, "!");
    OK(raft_group_propose_submit(group, &proposal, 1, sizeof(raft_proposal), -1, &error));
    OK(submit_query(group, 1002, RAFT_READ_LINEARIZABLE, "text", 4));
}

static void proposing(journal *j) {
    raft_proposal proposals[300];
    raft_result *result = NULL;
    for (size_t i = 0; i < 300; i++) proposals[i] = text_proposal(i, "x");

    /* If one proposal of a batch is invalid, none is accepted. */
    proposals[299].reserved0 = 1;
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_submit(group, proposals, 300, sizeof(raft_proposal), -1, &error));
    proposals[299].reserved0 = 0;
    FAILS(RAFT_ERR_STRUCT_SIZE, raft_group_propose_submit(group, proposals, 300, 8, -1, &error));
    proposals[299].length = SIZE_MAX;
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_submit(group, proposals, 300, sizeof(raft_proposal), -1, &error));
    proposals[299].length = 8388609;
    FAILS(RAFT_ERR_TOO_LARGE, raft_group_propose_submit(group, proposals, 300, sizeof(raft_proposal), -1, &error));
    proposals[299].data = NULL;
    proposals[299].length = 1;
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_submit(group, proposals, 300, sizeof(raft_proposal), -1, &error));
    proposals[299].data = (const uint8_t *)"x";
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_submit(group, NULL, 300, sizeof(raft_proposal), -1, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose_submit(group, proposals, SIZE_MAX, sizeof(raft_proposal), -1, &error));
    OK(raft_group_propose_submit(group, proposals, 0, sizeof(raft_proposal), -1, &error));
    OK(raft_group_propose_submit(group, NULL, 0, sizeof(raft_proposal), -1, &error));
    CHECK(j->completed == 0 && j->length == 0);

    OK(raft_group_propose_submit(group, proposals, 300, sizeof(raft_proposal), -1, &error));
    WAIT(j, j->completed == 300);
    for (size_t i = 0; i < 300; i++) {
        CHECK(j->completions[i].tag == i);
        CHECK(j->completions[i].outcome == RAFT_OUTCOME_APPLIED);
        CHECK(j->completions[i].status == RAFT_OK);
        CHECK(j->completions[i].revision == j->completions[0].revision + i);
        CHECK(j->completions[i].index == 0);
        CHECK(j->completions[i].term > 0);
        CHECK(j->results[i] == i + 1);
    }
    CHECK(j->length == 300);

    /* A command may be empty. */
    OK(raft_group_propose(group, NULL, 0, -1, &result, &error));
    CHECK(raft_result_revision(result) == j->completions[299].revision + 1);
    CHECK(raft_result_term(result) > 0);
    CHECK(raft_result_length(result) == sizeof(uint64_t));
    uint64_t length;
    memcpy(&length, raft_result_data(result), sizeof length);
    CHECK(length == 300);
    raft_result_free(result);
    OK(raft_group_propose(group, (const uint8_t *)"y", 1, -1, NULL, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose(group, NULL, 1, -1, &result, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose(group, NULL, 0, -2, &result, &error));
    CHECK(result == NULL);
    FAILS(RAFT_ERR_ARGUMENT, raft_group_propose(group, (const uint8_t *)"", SIZE_MAX, 0, &result, &error));
    FAILS(RAFT_ERR_TOO_LARGE, raft_group_propose(group, (const uint8_t *)"", 8388609, 0, &result, &error));
    CHECK(j->length == 301);
}

static void reading(journal *j) {
    raft_result *result = NULL;
    raft_error *failure = NULL;
    uint64_t revision = 0;
    const uint8_t *text = (const uint8_t *)"text";
    uint32_t levels[] = {RAFT_READ_LINEARIZABLE, RAFT_READ_STALE, RAFT_READ_LEASE};

    for (size_t i = 0; i < 3; i++) {
        OK(raft_group_query(group, levels[i], 0, text, 4, -1, &result, &error));
        CHECK(raft_result_length(result) == j->length);
        CHECK(memcmp(raft_result_data(result), j->text, j->length) == 0);
        CHECK(raft_result_term(result) == 0);
        raft_result_free(result);
        OK(raft_group_read_barrier(group, levels[i], 0, -1, &revision, &error));
        CHECK(revision == j->last_revision);
        FAILS(RAFT_ERR_ARGUMENT, raft_group_read_barrier(group, levels[i], 1, -1, &revision, &error));
        CHECK(revision == 0);
    }

    OK(raft_group_query(group, RAFT_READ_AT_LEAST, j->last_revision, text, 4, -1, &result, &error));
    raft_result_free(result);
    FAILS(RAFT_ERR_TIMEOUT,
          raft_group_read_barrier(group, RAFT_READ_AT_LEAST, j->last_revision + 1000, 10, &revision, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_read_barrier(group, 0, 0, -1, &revision, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_read_barrier(group, 99, 0, -1, &revision, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_query(group, RAFT_READ_STALE, 0, NULL, 4, -1, &result, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_query(group, RAFT_READ_STALE, 0, text, 4, -1, NULL, &error));

    /* The caller receives the state machine's error message. */
    CHECK(raft_group_query(group, RAFT_READ_STALE, 0, (const uint8_t *)"?", 1, -1, &result, &failure) ==
          RAFT_ERR_CALLBACK);
    CHECK(strstr(raft_error_message(failure), "no such question") != NULL);
    CHECK(raft_error_outcome(failure) == RAFT_OUTCOME_NOT_APPLIED);
    raft_error_free(failure);
    CHECK(result == NULL);
    FAILS(RAFT_ERR_CALLBACK, raft_group_query(group, RAFT_READ_STALE, 0, NULL, 0, -1, &result, &error));

    size_t before = j->completed;
    OK(submit_query(group, 77, RAFT_READ_LINEARIZABLE, "text", 4));
    WAIT(j, j->completed == before + 1);
    CHECK(j->completions[before].tag == 77 && j->completions[before].result_length == j->length);

    raft_read read = {.tag = 78, .consistency = RAFT_READ_LINEARIZABLE};
    OK(raft_group_read_barrier_submit(group, &read, 1, sizeof(raft_read), -1, &error));
    WAIT(j, j->completed == before + 2);
    CHECK(j->completions[before + 1].tag == 78 && j->completions[before + 1].revision == j->last_revision);

    OK(submit_query(group, 79, RAFT_READ_STALE, "?", 1));
    WAIT(j, j->completed == before + 3);
    CHECK(j->completions[before + 2].status == RAFT_ERR_CALLBACK);
    CHECK(j->completions[before + 2].outcome == RAFT_OUTCOME_NOT_APPLIED);
}

static void inspecting(void) {
    raft_members *members = NULL;
    OK(raft_group_members(group, &members, &error));
    CHECK(raft_members_count(members) == 1);
    const raft_member *member = raft_members_at(members, 0);
    CHECK(member == raft_members_find(members, 1));
    CHECK(raft_members_find(members, 2) == NULL);
    CHECK(strcmp(member->address, address_of(1)) == 0);
    CHECK(member->metadata_length == 8 && memcmp(member->metadata, "metadata", 8) == 0);
    CHECK(member->role == RAFT_MEMBER_VOTER);
    raft_members_free(members);
    FAILS(RAFT_ERR_ARGUMENT, raft_group_members(group, NULL, &error));

    raft_group_info info = group_info(group);
    CHECK(info.size == sizeof info && info.group == 1 && info.leader == 1 && !info.stopped);
    CHECK(info.commit_index == info.last_index && info.durable_index == info.last_index);

    /*
     * An application built against the original header has a smaller struct. The library must not write past its end.
     */
    info.size = offsetof(raft_group_info, removed_index);
    info.removed_index = 77;
    OK(raft_group_status(group, &info, &error));
    CHECK(info.size == offsetof(raft_group_info, removed_index) && info.removed_index == 77 && info.leader == 1);
    info.size--;
    FAILS(RAFT_ERR_STRUCT_SIZE, raft_group_status(group, &info, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_group_status(group, NULL, &error));

    raft_server_info state = {.size = sizeof state};
    OK(raft_server_status(server, &state, &error));
    CHECK(state.id == 1 && state.incarnation == 1 && state.log_recovered && !state.stopped && !state.closed);
    CHECK(state.port == 7001 && state.disk >= RAFT_DISK_DIRECT && state.disk <= RAFT_DISK_BUFFERED);
    CHECK(state.log_writes > 0 && state.log_bytes > 0);
    state.size = 0;
    FAILS(RAFT_ERR_STRUCT_SIZE, raft_server_status(server, &state, &error));
    FAILS(RAFT_ERR_ARGUMENT, raft_server_status(server, NULL, &error));
    FAILS(RAFT_ERR_MODE, raft_server_dispatch(server, 0, -1, 0, NULL, &error));
}

/* Rejects starting a group twice, starting one with invalid options, and opening a directory twice. */
static void invalid_starts(void) {
    journal other;
    journal_init(&other);
    raft_group *second = NULL;
    raft_server *twin = NULL;
    raft_state_machine machine = journal_machine(&other);
    raft_group_options start = {RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_RESTART};
    FAILS(RAFT_ERR_GROUP_EXISTS, raft_server_start_group(server, &start, &machine, &second, &error));
    CHECK(second == NULL);
    journal_end(&other);

    journal_init(&other);
    start.group = 9;
    FAILS(RAFT_ERR_GROUP_START, raft_server_start_group(server, &start, &machine, &second, &error));
    journal_end(&other);

    machine.destroy = NULL;
    raft_member member = {.id = 1, .address = address_of(1)};
    raft_member too_high = {.id = 1, .address = address_of(1), .priority = 256};
    raft_member with_votes = {.id = 1, .address = address_of(1), .is_voting = 1};
    raft_setting unknown = {"colour", "red"};
    const char *no_contact = NULL;
    const struct {
        int32_t status;
        raft_group_options options;
    } wrong[] = {
        {RAFT_ERR_ARGUMENT, {RAFT_GROUP_OPTIONS_INIT, .group = 0, .mode = RAFT_START_RESTART}},
        {RAFT_ERR_ARGUMENT,
         {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_JOIN, .members = &member, .member_count = 1}},
        {RAFT_ERR_ARGUMENT,
         {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_JOIN, .contacts = &no_contact, .contact_count = 1}},
        {RAFT_ERR_ARGUMENT,
         {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_RESTART, .contacts = &no_contact,
          .contact_count = 1}},
        {RAFT_ERR_ARGUMENT,
         {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_BOOTSTRAP, .members = &too_high, .member_count = 1}},
        {RAFT_ERR_ARGUMENT,
         {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_BOOTSTRAP, .members = &with_votes,
          .member_count = 1}},
        {RAFT_ERR_SETTING,
         {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_BOOTSTRAP, .members = &member, .member_count = 1,
          .settings = &unknown, .setting_count = 1}},
        {RAFT_ERR_ARGUMENT, {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = 77}},
        {RAFT_ERR_GROUP_START, {RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_BOOTSTRAP}},
    };
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        FAILS(wrong[i].status, raft_server_start_group(server, &wrong[i].options, &machine, &second, &error));
    }

    start.group = 2;
    machine.restore = NULL;
    FAILS(RAFT_ERR_ARGUMENT, raft_server_start_group(server, &start, &machine, &second, &error));
    machine = journal_machine(&other);
    machine.destroy = NULL;
    machine.apply = NULL;
    FAILS(RAFT_ERR_ARGUMENT, raft_server_start_group(server, &start, &machine, &second, &error));

    raft_config *config = config_of(1);
    FAILS(RAFT_ERR_DIRECTORY_LOCKED, raft_server_open(config, &twin, &error));
    raft_config_free(config);
    /* The address is in use, too. */
    OK(raft_config_new("test", 7, "elsewhere", address_of(1), &config, &error));
    FAILS(RAFT_ERR_ADDRESS, raft_server_open(config, &twin, &error));
    raft_config_free(config);
}

static void closed(journal *j) {
    raft_server_info state = {.size = sizeof state};
    raft_proposal proposal = text_proposal(1, "z");
    raft_result *result = NULL;

    OK(raft_server_close(server, &error));
    OK(raft_server_close(server, &error));
    CHECK(j->destroyed == 1);
    OK(raft_server_status(server, &state, &error));
    CHECK(state.closed);
    CHECK(group_info(group).applied_revision > 0);

    FAILS(RAFT_ERR_CLOSED, raft_group_propose_submit(group, &proposal, 1, sizeof(raft_proposal), -1, &error));
    FAILS(RAFT_ERR_CLOSED, raft_group_propose(group, proposal.data, 1, -1, &result, &error));
    FAILS(RAFT_ERR_CLOSED, raft_group_query(group, RAFT_READ_STALE, 0, NULL, 0, -1, &result, &error));
    FAILS(RAFT_ERR_CLOSED, raft_group_read_barrier(group, RAFT_READ_STALE, 0, -1, NULL, &error));
    FAILS(RAFT_ERR_CLOSED, raft_group_snapshot(group, -1, NULL, &error));

    OK(raft_server_free(server, &error));
    FAILS(RAFT_ERR_HANDLE, raft_server_free(server, &error));
    FAILS(RAFT_ERR_HANDLE, raft_server_close(server, &error));
    FAILS(RAFT_ERR_HANDLE, raft_server_status(server, &state, &error));
    FAILS(RAFT_ERR_HANDLE, raft_group_propose_submit(group, &proposal, 1, sizeof(raft_proposal), -1, &error));
}

int main(void) {
    journal first, second, third;
    uint64_t covered = 0;
    server = open_server(1);
    group = start_group(server, 1, &first);
    WAIT(&first, first.role == RAFT_ROLE_LEADER && first.bootstrapped);
    proposing(&first);
    reading(&first);
    inspecting();
    invalid_starts();

    size_t before = first.completed;
    first.on_completed = from_callback;
    raft_proposal proposal = text_proposal(1000, "!");
    OK(raft_group_propose_submit(group, &proposal, 1, sizeof(raft_proposal), -1, &error));
    WAIT(&first, first.completed == before + 3);

    OK(raft_group_snapshot(group, -1, &covered, &error));
    CHECK(covered == first.last_revision && group_info(group).snapshot_index > 0);
    FAILS(RAFT_ERR_BUSY, raft_group_snapshot(group, -1, NULL, &error));

    propose_text(group, "after the snapshot");
    before = first.completed;
    OK(raft_group_snapshot_submit(group, 55, -1, &error));
    WAIT(&first, first.completed == before + 1);
    CHECK(first.completions[before].tag == 55 && first.completions[before].status == RAFT_OK);
    CHECK(first.completions[before].revision == covered + 1);

    propose_text(group, "after both");
    char *text = strdup(first.text);
    uint64_t last_revision = first.last_revision;
    closed(&first);
    journal_end(&first);

    /* After a restart, the state comes from the snapshot and the commands after it, each applied once. */
    server = open_server(1);
    group = start_group(server, 1, &second);
    WAIT(&second, second.last_revision == last_revision);
    CHECK(second.restored == 1);
    CHECK(strcmp(second.text, text) == 0);
    propose_text(group, ", and once more");

    /* A failed `apply` stops the group at that command, as the event, the completions and the status all report. */
    size_t length = second.length;
    raft_proposal proposals[3] = {text_proposal(1, "a"), text_proposal(2, "!fail"), text_proposal(3, "b")};
    OK(raft_group_propose_submit(group, proposals, 3, sizeof(raft_proposal), -1, &error));
    WAIT(&second, second.stopped && second.completed == 3);
    CHECK(second.completions[0].outcome == RAFT_OUTCOME_APPLIED);
    CHECK(second.completions[1].outcome == RAFT_OUTCOME_UNKNOWN);
    CHECK(second.completions[2].outcome == RAFT_OUTCOME_UNKNOWN);
    CHECK(second.length == length + 1);
    CHECK(strstr(second.reason, "told to fail") != NULL);

    /* The status reflects the last event loop iteration, so it may lag briefly. */
    raft_group_info info;
    do {
        info = group_info(group);
    } while (!info.stopped);
    CHECK(info.stopped && strstr(info.stopped_reason, "told to fail") != NULL);
    CHECK(info.applied_revision == second.last_revision);
    OK(raft_server_free(server, &error));
    journal_end(&second);

    /* Starting fails if the bootstrap arguments have changed or the state machine is ahead of the log. */
    journal_init(&third);
    server = open_server(1);
    raft_state_machine machine = journal_machine(&third);
    raft_member member = {.id = 1, .address = "127.0.0.1:1"};
    raft_group_options start = {RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_BOOTSTRAP, .members = &member,
                                .member_count = 1};
    FAILS(RAFT_ERR_GROUP_START, raft_server_start_group(server, &start, &machine, &group, &error));
    start = (raft_group_options){RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_RESTART,
                                 .applied_revision = UINT64_MAX};
    FAILS(RAFT_ERR_GROUP_START, raft_server_start_group(server, &start, &machine, &group, &error));
    CHECK(third.destroyed == 2);

    /* A second group has no `completed` callback, so only blocking calls work. */
    machine.completed = NULL;
    machine.event = NULL;
    machine.query = NULL;
    member.address = address_of(1);
    start = (raft_group_options){RAFT_GROUP_OPTIONS_INIT, .group = 2, .mode = RAFT_START_BOOTSTRAP, .members = &member,
                                 .member_count = 1};
    OK(raft_server_start_group(server, &start, &machine, &group, &error));
    propose_text(group, "unheard");
    CHECK(strcmp(third.text, "unheard") == 0);
    FAILS(RAFT_ERR_MODE, raft_group_propose_submit(group, proposals, 1, sizeof(raft_proposal), -1, &error));
    raft_read read = {.tag = 1, .consistency = RAFT_READ_STALE};
    FAILS(RAFT_ERR_MODE, raft_group_read_barrier_submit(group, &read, 1, sizeof(raft_read), -1, &error));
    FAILS(RAFT_ERR_MODE, raft_group_snapshot_submit(group, 1, -1, &error));
    raft_member_change change = {.kind = RAFT_CHANGE_REMOVE, .id = 1};
    FAILS(RAFT_ERR_MODE,
          raft_group_change_members_submit(group, 1, &change, 1, sizeof(raft_member_change), -1, &error));
    FAILS(RAFT_ERR_MODE, raft_group_cancel_change_submit(group, 1, -1, &error));
    FAILS(RAFT_ERR_MODE, raft_group_transfer_leadership_submit(group, 1, 0, -1, &error));
    FAILS(RAFT_ERR_MODE, raft_group_cancel_transfer_submit(group, 1, -1, &error));
    raft_result *result = NULL;
    FAILS(RAFT_ERR_ARGUMENT, raft_group_query(group, RAFT_READ_STALE, 0, NULL, 0, -1, &result, &error));

    /* A third group, whose `apply` returns more than `count`: it stops, and the others continue. */
    start.group = 3;
    raft_group *liar = start_with(
        server, start, (raft_state_machine){RAFT_STATE_MACHINE_INIT, .user = &third, .apply = apply_too_much});
    raft_error *failure = NULL;
    int32_t status;
    while ((status = raft_group_propose(liar, NULL, 0, -1, NULL, &failure)) == RAFT_ERR_BOOTSTRAPPING ||
           status == RAFT_ERR_NOT_LEADER) {
        raft_error_free(failure);
    }
    CHECK(status == RAFT_ERR_STOPPED && raft_error_outcome(failure) == RAFT_OUTCOME_UNKNOWN);
    raft_error_free(failure);
    propose_text(group, ", and on");

    OK(raft_server_free(server, &error));
    CHECK(third.destroyed == 3);
    third.destroyed = 1;
    journal_end(&third);
    free(text);
    return 0;
}
