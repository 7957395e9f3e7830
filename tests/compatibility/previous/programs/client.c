/* Checks the C clients against a running group: client machine|coordination NAME ADDRESSES SETTING VALUE */
#include <string.h>
#include <raft/client.h>
#include <raft/coordination.h>

#include "check.h"

enum { TIMEOUT_MS = 60000, BATCH = 100 };

static size_t journal_length;

/* Checks the result of appending a line of two bytes. */
static void check_appended(const char *name, const uint8_t *result, size_t length) {
    char expected[96];
    journal_length += 2;
    CHECK(length == (size_t)snprintf(expected, sizeof expected, "%s %zu", name, journal_length));
    CHECK(memcmp(result, expected, length) == 0);
}

static void completed(void *name, const raft_completion *completions, size_t count) {
    for (size_t i = 0; i < count; i++) {
        OK(completions[i].status);
        check_appended(name, completions[i].result, completions[i].result_length);
    }
}

static void check_machine(raft_client *client, char *name) {
    raft_result *result;
    OK(raft_client_query(client, RAFT_READ_LINEARIZABLE, 0, "", 0, TIMEOUT_MS, &result, &error));
    journal_length = raft_result_length(result);

    OK(raft_client_propose(client, "a\n", 2, TIMEOUT_MS, &result, &error));
    check_appended(name, raft_result_data(result), raft_result_length(result));
    CHECK(raft_client_lineage(client) != 0);

    raft_error *rejection;
    CHECK(raft_client_propose(client, "a", 1, TIMEOUT_MS, NULL, &rejection) == RAFT_ERR_REJECTED);
    CHECK(raft_error_rejection_code(rejection) == 7 && strcmp(raft_error_message(rejection), "not a line") == 0);

    /* The session applies pipelined commands once each, and in order. */
    raft_proposal proposals[BATCH];
    for (size_t i = 0; i < BATCH; i++) {
        proposals[i] = (raft_proposal){.tag = i + 1, .data = (const uint8_t *)"b\n", .length = 2};
    }
    const size_t final_length = journal_length + 2 * BATCH;
    OK(raft_client_propose_submit(client, proposals, BATCH, sizeof(raft_proposal), TIMEOUT_MS, &error));
    while (journal_length < final_length) {
        OK(raft_client_dispatch(client, completed, name, sizeof(raft_completion), TIMEOUT_MS, &error));
    }

    OK(raft_client_query(client, RAFT_READ_LINEARIZABLE, 0, "", 0, TIMEOUT_MS, &result, &error));
    CHECK(raft_result_length(result) == final_length);
    CHECK(memcmp(raft_result_data(result) + final_length - 2 * BATCH - 2, "a\nb\n", 4) == 0);
    raft_client_free(client);
}

static void check_coordination(raft_kv *client) {
    uint64_t token, second_token;
    OK(raft_lock_acquire(client, "c/lock", "me", 2, TIMEOUT_MS, 0, TIMEOUT_MS, &token, &error));
    OK(raft_lease_renew(client, token, TIMEOUT_MS, &error));
    CHECK(raft_lock_acquire(client, "c/lock", "", 0, TIMEOUT_MS, RAFT_LEASE_NO_WAIT, TIMEOUT_MS, &second_token, NULL) ==
          RAFT_ERR_LOCK_HELD);

    raft_kv_response *response;
    const raft_op create[] = {
        {.kind = RAFT_OP_IF_LEASE, .lease = token},
        {.kind = RAFT_OP_IF_REVISION, .key = "c/key"},
        {.kind = RAFT_OP_PUT, .key = "c/key", .value = (const uint8_t *)"a\0b", .value_length = 3, .lease = token},
    };
    OK(raft_kv_txn(client, create, 3, sizeof(raft_op), TIMEOUT_MS, &response, &error));
    const uint64_t revision = raft_kv_response_revision(response);

    raft_error *failure;
    CHECK(raft_kv_txn(client, create, 3, sizeof(raft_op), TIMEOUT_MS, NULL, &failure) == RAFT_ERR_CONDITION);
    CHECK(raft_error_rejection_code(failure) == 1);

    const raft_op list = {.kind = RAFT_OP_LIST, .key = "c/"};
    OK(raft_kv_txn(client, &list, 1, sizeof list, TIMEOUT_MS, &response, &error));
    CHECK(raft_kv_response_count(response) == 2 && raft_kv_response_at(response, 1)->is_lock);
    const raft_item *item = raft_kv_response_at(response, 0);
    CHECK(strcmp(item->key, "c/key") == 0 && item->revision == revision && item->lease == token);
    CHECK(item->value_length == 3 && memcmp(item->value, "a\0b", 3) == 0);

    OK(raft_lease_release(client, token, TIMEOUT_MS, &error));
    OK(raft_kv_watch(client, "c/key", revision, 0, TIMEOUT_MS, &response, &error));
    CHECK(raft_kv_response_count(response) == 1 && raft_kv_response_at(response, 0)->is_deleted);

    raft_members *members;
    OK(raft_kv_members(client, TIMEOUT_MS, &members, &error));
    CHECK(raft_members_count(members) == 3);
    raft_kv_free(client);
}

int main(int argc, char **argv) {
    const raft_setting setting = {argv[4], argv[5]};
    if (strcmp(argv[1], "machine") == 0) {
        raft_client *client;
        OK(raft_client_connect("test", argv[3], &setting, 1, &client, &error));
        check_machine(client, argv[2]);
    } else {
        raft_kv *client;
        OK(raft_kv_connect("test", argv[3], &setting, 1, &client, &error));
        check_coordination(client);
    }
    return 0;
}
