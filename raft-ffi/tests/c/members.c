/* A two-member group adds members, transfers leadership, makes every kind of change, and removes members. */
#include "support.h"

static void start_as(uint64_t id, raft_group_options options) {
    journal_init(&journals[id]);
    servers[id] = open_server(id);
    groups[id] = start_with(servers[id], options, journal_machine(&journals[id]));
}

static void bootstrap(uint64_t id) {
    raft_setting settings[] = {{"lease_ms", "200"}, {"max_sessions", "7"}};
    raft_member members[2] = {{.id = 1, .address = address_of(1), .priority = 9}, {.id = 2, .address = address_of(2)}};
    start_as(id, (raft_group_options){RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_BOOTSTRAP,
                                      .members = members, .member_count = 2, .settings = settings, .setting_count = 2});
}

static void join(uint64_t id) {
    const char *contacts[] = {"127.0.0.1:1", address_of(1), address_of(2)};
    start_as(id, (raft_group_options){RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_JOIN,
                                      .contacts = contacts, .contact_count = 3});
}

/*
 * Requests a membership change on the leader, and returns an index at which it has taken effect. If leadership moves in
 * the meantime, the outcome is unknown, and the new leader rejects the retry if the first attempt has succeeded.
 */
static uint64_t change(const raft_member_change *changes, size_t count) {
    uint64_t index = 0;
    raft_error *error = NULL;
    bool may_be_applied = false;
    while (raft_group_change_members(groups[find_leader()], changes, count, sizeof(raft_member_change), 30000, &index,
                                     &error) != RAFT_OK) {
        if (may_be_applied && raft_error_code(error) == RAFT_ERR_INVALID_STATE) {
            raft_error_free(error);
            return group_info(groups[find_leader()]).commit_index;
        }
        if (raft_error_outcome(error) == RAFT_OUTCOME_UNKNOWN) {
            may_be_applied = true;
        } else if (!raft_status_retriable(raft_error_code(error))) {
            fprintf(stderr, "change: %s\n", raft_error_message(error));
            abort();
        }
        raft_error_free(error);
    }
    CHECK(index > 0);
    return index;
}

/* Checks that the change is rejected with the expected status and a message that contains `text`. */
static void rejected(int32_t expected, raft_member_change part, const char *text) {
    raft_error *error = NULL;
    uint64_t index = 9;
    int32_t status;
    while ((status = raft_group_change_members(groups[find_leader()], &part, 1, sizeof(raft_member_change), 30000,
                                               &index, &error)) == RAFT_ERR_BUSY ||
           status == RAFT_ERR_NOT_LEADER) {
        raft_error_free(error);
    }
    if (status != expected || strstr(raft_error_message(error), text) == NULL) {
        fprintf(stderr, "%s: %s, expected: %s\n", raft_enum_name(RAFT_ENUM_STATUS, status), raft_error_message(error),
                text);
        abort();
    }
    CHECK(raft_error_outcome(error) == RAFT_OUTCOME_NOT_APPLIED && index == 0);
    raft_error_free(error);
}

static raft_member member(uint64_t at, uint64_t id) {
    raft_members *members = NULL;
    raft_member found = {0};
    OK(raft_group_members(groups[at], &members, &error));
    const raft_member *entry = raft_members_find(members, id);
    if (entry != NULL) found = *entry;
    raft_members_free(members);
    return found;
}

static void invalid_changes(void) {
    raft_setting setting = {"lease_ms", "100000"};
    raft_member_change set = {.kind = RAFT_CHANGE_SET_SETTINGS, .settings = &setting, .setting_count = 1};
    rejected(RAFT_ERR_INVALID_STATE, (raft_member_change){.kind = RAFT_CHANGE_REMOVE, .id = 9}, "not a member");
    rejected(RAFT_ERR_INVALID_STATE,
             (raft_member_change){.kind = RAFT_CHANGE_SET_ROLE, .id = 1, .role = RAFT_MEMBER_VOTER}, "nothing");
    rejected(RAFT_ERR_INVALID_STATE, set, "lease");
    setting.value = "long";
    rejected(RAFT_ERR_SETTING, set, "whole number");
    setting.key = "colour";
    rejected(RAFT_ERR_SETTING, set, "max_sessions");
    set.settings = NULL;
    rejected(RAFT_ERR_ARGUMENT, set, "settings");

    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = 0, .id = 1}, "kind");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = 99, .id = 1}, "the kind is 99");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = RAFT_CHANGE_REMOVE}, "must not be 0");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = RAFT_CHANGE_REMOVE, .id = 1, .role = 1},
             "this kind of change does not use");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = RAFT_CHANGE_REMOVE, .id = 1, .reserved0 = 1}, "reserved");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = RAFT_CHANGE_SET_ROLE, .id = 1}, "role");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = RAFT_CHANGE_ADD, .id = 3, .role = 3, .address = "a:1"},
             "role");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = RAFT_CHANGE_ADD, .id = 3}, "address");
    rejected(RAFT_ERR_ARGUMENT, (raft_member_change){.kind = RAFT_CHANGE_SET_PRIORITY, .id = 1, .priority = -2},
             "priority");

    FAILS(RAFT_ERR_ARGUMENT,
          raft_group_change_members(groups[1], NULL, 1, sizeof(raft_member_change), 0, NULL, &error));
    FAILS(RAFT_ERR_ARGUMENT,
          raft_group_change_members(groups[1], NULL, 0, sizeof(raft_member_change), 0, NULL, &error));
    raft_member_change remove = {.kind = RAFT_CHANGE_REMOVE, .id = 2};
    FAILS(RAFT_ERR_ARGUMENT,
          raft_group_change_members(groups[1], &remove, 1, sizeof(raft_member_change), -2, NULL, &error));

    FAILS(RAFT_ERR_INVALID_STATE, raft_group_cancel_change(groups[find_leader()], -1, NULL, &error));
    FAILS(RAFT_ERR_INVALID_STATE, raft_group_transfer_leadership(groups[find_leader()], 77, 1000, &error));
    FAILS(RAFT_ERR_INVALID_STATE, raft_group_transfer_leadership(groups[find_leader()], find_leader(), 1000, &error));
    FAILS(RAFT_ERR_INVALID_STATE, raft_group_cancel_transfer(groups[find_leader()], -1, &error));
    FAILS(RAFT_ERR_NOT_LEADER, raft_group_cancel_transfer(groups[3 - find_leader()], -1, &error));
    remove.id = 9;
    FAILS(RAFT_ERR_INVALID_STATE, raft_group_change_members(groups[3 - find_leader()], &remove, 1,
                                                            sizeof(raft_member_change), 60000, NULL, &error));
    FAILS(RAFT_ERR_NOT_LEADER, raft_group_cancel_change(groups[3 - find_leader()], -1, NULL, &error));
    FAILS(RAFT_ERR_NOT_LEADER, raft_group_transfer_leadership(groups[3 - find_leader()], 1, 1000, &error));
}

/* A change that adds an unreachable server is aborted at its deadline, or canceled by the operator. */
static void unreachable_server(void) {
    raft_member_change add = {.kind = RAFT_CHANGE_ADD, .id = 6, .address = address_of(6)};
    raft_error *failure = NULL;
    CHECK(raft_group_change_members(groups[find_leader()], &add, 1, sizeof(raft_member_change), 2000, NULL, &failure) ==
          RAFT_ERR_ABORTED);
    CHECK(strstr(raft_error_message(failure), "could not be reached") != NULL &&
          raft_status_retriable(raft_error_code(failure)));
    CHECK(raft_error_outcome(failure) == RAFT_OUTCOME_NOT_APPLIED);
    raft_error_free(failure);

    uint64_t at = find_leader();
    size_t before = journals[at].completed;
    OK(raft_group_change_members_submit(groups[at], 41, &add, 1, sizeof(raft_member_change), -1, &error));
    OK(raft_group_cancel_change_submit(groups[at], 42, -1, &error));
    WAIT(&journals[at], journals[at].completed == before + 2);
    for (size_t i = before; i < before + 2; i++) {
        const raft_completion *completion = &journals[at].completions[i];
        CHECK(completion->status == (completion->tag == 41 ? RAFT_ERR_CANCELLED : RAFT_OK));
        CHECK(completion->tag == 41 || completion->index > 0);
    }
    CHECK(group_info(groups[at]).highest_id == 2);
}

static bool has_setting(const char *key, const char *value) {
    raft_result *result = NULL;
    OK(raft_group_setting(groups[find_leader()], key, &result, &error));
    bool is_equal =
        raft_result_length(result) == strlen(value) && memcmp(raft_result_data(result), value, strlen(value)) == 0;
    raft_result_free(result);
    return is_equal;
}

/* Lease reads are correct whether or not leader leases are enabled. */
static void reads(void) {
    uint64_t revision = 0;
    CHECK(has_setting("lease_ms", "200") && has_setting("max_sessions", "7"));
    CHECK(has_setting("session_expiry_ms", "3600000") && has_setting("session_reply_bytes", "65536"));
    uint64_t written = propose_text(groups[find_leader()], "read ");
    OK(raft_group_read_barrier(groups[find_leader()], RAFT_READ_LEASE, 0, -1, &revision, &error));
    CHECK(revision == written);

    raft_setting kept = {"max_sessions", "7"};
    change(&(raft_member_change){.kind = RAFT_CHANGE_SET_SETTINGS, .settings = &kept, .setting_count = 1}, 1);
    CHECK(has_setting("lease_ms", "0") && has_setting("max_sessions", "7"));
    OK(raft_group_read_barrier(groups[find_leader()], RAFT_READ_LEASE, 0, -1, &revision, &error));
    CHECK(revision == written);
    OK(raft_group_read_barrier(groups[3 - find_leader()], RAFT_READ_LEASE, 0, -1, NULL, &error));
}

int main(void) {
    bootstrap(1);
    bootstrap(2);
    find_leader();
    propose_text(groups[find_leader()], "two ");
    invalid_changes();
    unreachable_server();
    reads();
    CHECK(member(1, 1).priority == 9 && member(1, 2).priority == RAFT_PRIORITY_DEFAULT);
    CHECK(member(1, 1).target_role == RAFT_MEMBER_VOTER && member(1, 1).is_voting == 1 &&
          member(1, 1).durable_index == 0);

    /* A joining server is not part of the group until it is added, and then receives the whole log. */
    join(3);
    CHECK(group_info(groups[3]).role == RAFT_ROLE_BOOTSTRAPPING && group_info(groups[3]).highest_id == 0);
    raft_members *none = NULL;
    FAILS(RAFT_ERR_BOOTSTRAPPING, raft_group_members(groups[3], &none, &error));

    /* An address that belongs to another server is rejected. Retrying with the correct address succeeds. */
    rejected(RAFT_ERR_INVALID_STATE, (raft_member_change){.kind = RAFT_CHANGE_ADD, .id = 3, .address = address_of(1)},
             "cannot be added");
    uint64_t added = change(&(raft_member_change){.kind = RAFT_CHANGE_ADD,
                                                  .id = 3,
                                                  .address = address_of(3),
                                                  .priority = RAFT_PRIORITY_LAST,
                                                  .metadata = (const uint8_t *)"third",
                                                  .metadata_length = 5},
                            1);

    OK(raft_group_read_barrier(groups[3], RAFT_READ_AT_LEAST, propose_text(groups[find_leader()], "three "), -1, NULL,
                               &error));
    CHECK(strcmp(journals[3].text, "two read three ") == 0);
    raft_member third = member(3, 3);
    CHECK(third.role == RAFT_MEMBER_VOTER && third.priority == RAFT_PRIORITY_LAST && third.metadata_length == 5);
    CHECK(group_info(groups[3]).applied_index >= added && group_info(groups[find_leader()]).highest_id == 3);
    rejected(RAFT_ERR_INVALID_STATE, (raft_member_change){.kind = RAFT_CHANGE_ADD, .id = 3, .address = address_of(3)},
             "already");

    /* Leadership moves to the chosen server without losing acknowledged commands. */
    uint64_t to = 3 - find_leader();
    OK(raft_group_transfer_leadership(groups[find_leader()], to, 30000, &error));
    CHECK(find_leader() == to);
    propose_text(groups[to], "handed ");

    size_t before = journals[to].completed;
    OK(raft_group_transfer_leadership_submit(groups[to], 43, 0, 30000, &error));
    WAIT(&journals[to], journals[to].completed == before + 1);
    CHECK(journals[to].completions[before].tag == 43 && journals[to].completions[before].status == RAFT_OK);
    CHECK(journals[to].completions[before].index == 0 && journals[to].completions[before].revision == 0);
    while (find_leader() == 3) {
        /* Server 3 has the lowest priority, so it may immediately transfer leadership again. */
    }

    /*
     * Add a learner, which receives the log but does not vote, and change roles, priorities, addresses and metadata.
     */
    join(4);
    raft_member_change several[] = {
        {.kind = RAFT_CHANGE_ADD, .id = 4, .role = RAFT_MEMBER_LEARNER, .address = address_of(4)},
        {.kind = RAFT_CHANGE_SET_PRIORITY, .id = 3},
        {.kind = RAFT_CHANGE_SET_METADATA, .id = 2, .metadata = (const uint8_t *)"moved", .metadata_length = 5},
        {.kind = RAFT_CHANGE_SET_ADDRESS, .id = 2, .address = "127.0.0.1:9"},
    };
    change(several, 4);

    uint64_t revision = propose_text(groups[find_leader()], "four ");
    WAIT(&journals[4], journals[4].bootstrapped); /* The change does not wait for a learner. */
    OK(raft_group_read_barrier(groups[4], RAFT_READ_AT_LEAST, revision, -1, NULL, &error));
    raft_member fourth;
    do {
        fourth = member(find_leader(), 4);
    } while (fourth.durable_index == 0); /* The leader has not received its acknowledgment yet. */
    CHECK(fourth.role == RAFT_MEMBER_LEARNER && fourth.is_voting == 0 && fourth.target_role == RAFT_MEMBER_LEARNER);
    CHECK(member(4, 4).durable_index == 0);
    CHECK(member(4, 3).priority == RAFT_PRIORITY_DEFAULT && member(4, 2).metadata_length == 5);

    change(&(raft_member_change){.kind = RAFT_CHANGE_SET_ADDRESS, .id = 2, .address = address_of(2)}, 1);
    change(&(raft_member_change){.kind = RAFT_CHANGE_SET_ROLE, .id = 4, .role = RAFT_MEMBER_VOTER}, 1);
    CHECK(member(find_leader(), 4).is_voting == 1);

    /* Remove the initial members, including the leader. */
    raft_member_change initial_members[] = {{.kind = RAFT_CHANGE_REMOVE, .id = 1},
                                            {.kind = RAFT_CHANGE_REMOVE, .id = 2}};
    change(initial_members, 2);
    for (uint64_t id = 1; id <= 2; id++) {
        WAIT(&journals[id], journals[id].removed);
        CHECK(group_info(groups[id]).removed_index > 0);
        stop_server(id);
    }
    revision = propose_text(groups[find_leader()], "left");
    for (uint64_t id = 3; id <= 4; id++) {
        OK(raft_group_read_barrier(groups[id], RAFT_READ_AT_LEAST, revision, -1, NULL, &error));
        CHECK(strcmp(journals[id].text, "two read three handed four left") == 0);
    }

    /* Shrink the group to one member, which resumes after a restart with the same arguments. */
    change(&(raft_member_change){.kind = RAFT_CHANGE_REMOVE, .id = 3}, 1);
    stop_server(3);
    uint64_t last = propose_text(groups[4], ", one");
    stop_server(4);
    join(4);
    find_leader();
    OK(raft_group_read_barrier(groups[4], RAFT_READ_AT_LEAST, last, -1, NULL, &error));
    CHECK(strcmp(journals[4].text, "two read three handed four left, one") == 0);
    stop_server(4);
    return 0;
}
