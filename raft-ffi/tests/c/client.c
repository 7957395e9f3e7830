/* A non-member client proposes, queries and waits, including from an event loop and after a fork. */
#include <poll.h>
#include <sys/wait.h>

#include "support.h"

#define LIMIT_MS (LIMIT_SECONDS * 1000)
#define TEXT(text) (const uint8_t *)(text), sizeof(text) - 1

/* The state is the number of applied commands. A query of N bytes waits until N commands have been applied. */
static uint8_t total;

static size_t count_commands(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    (void)user;
    for (size_t i = 0; i < count; i++) {
        CHECK(strcmp(commands[i].client, "shop") == 0 && commands[i].length == 1);
        total++;
        CHECK(raft_apply_results_set(results, i, &total, 1) == RAFT_OK &&
              raft_apply_results_wake(results, &total, 1) == RAFT_OK);
    }
    return count;
}

static void validate_commands(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    (void)user;
    for (size_t i = 0; i < count; i++) {
        if (commands[i].length != 1) CHECK(raft_apply_results_reject(results, i, 7, commands[i].client) == RAFT_OK);
    }
}

static int32_t wait_for_total(void *user, const raft_query *query, raft_reply *reply) {
    const uint8_t wanted = (uint8_t)query->length;
    (void)user;
    return total >= wanted ? raft_reply_set(reply, &total, 1) : raft_reply_wait(reply, &wanted, 1);
}

/* Indexed by tag: the first byte of the result on success, or the error status. */
static int32_t by_tag[8];

static void record_completions(void *left, const raft_completion *completions, size_t count) {
    for (size_t i = 0; i < count; i++, --*(size_t *)left) {
        by_tag[completions[i].tag] =
            completions[i].status == RAFT_OK ? completions[i].result[0] : completions[i].status;
    }
}

static void run_loop(raft_client *client, size_t left) {
    struct pollfd ready = {.events = POLLIN};
    OK(raft_client_descriptor(client, &ready.fd, &error));
    while (left > 0) {
        CHECK(poll(&ready, 1, LIMIT_MS) == 1);
        OK(raft_client_dispatch(client, record_completions, &left, sizeof(raft_completion), 0, &error));
    }
}

int main(void) {
    raft_member member = {.id = 1, .address = "127.0.0.1:1"};
    raft_group_options start = {RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_BOOTSTRAP, .members = &member,
                                .member_count = 1};
    raft_state_machine machine = {RAFT_STATE_MACHINE_INIT, .apply = count_commands, .validate = validate_commands,
                                  .query = wait_for_total};
    raft_server_info info = {.size = sizeof info};
    raft_config *config;
    raft_server *server;
    raft_group *group;

    OK(raft_config_new("test", 1, "data", "127.0.0.1:0", &config, &error));
    OK(raft_config_set(config, "client_listen", "127.0.0.1:0", &error));
    OK(raft_server_open(config, &server, &error));
    OK(raft_server_start_group(server, &start, &machine, &group, &error));
    OK(raft_server_status(server, &info, &error));

    char address[32];
    const raft_setting settings[] = {{"name", "shop"}, {"colour", "red"}};
    raft_client *client;
    raft_result *result;
    raft_error *failed;
    snprintf(address, sizeof address, "127.0.0.1:%u", info.client_port);
    FAILS(RAFT_ERR_SETTING, raft_client_connect("test", address, settings, 2, &client, &error));
    OK(raft_client_connect("test", address, settings, 1, &client, &error));

    OK(raft_client_propose(client, TEXT("+"), LIMIT_MS, NULL, &error));
    CHECK(raft_client_lineage(client) != 0);
    CHECK(raft_client_credentials_expiry(client) == 0);
    CHECK(raft_client_propose(client, TEXT("++"), LIMIT_MS, NULL, &failed) == RAFT_ERR_REJECTED);
    CHECK(raft_error_outcome(failed) == RAFT_OUTCOME_NOT_APPLIED && raft_error_rejection_code(failed) == 7);
    CHECK(strcmp(raft_error_message(failed), "shop") == 0);
    raft_error_free(failed);
    FAILS(RAFT_ERR_ABORTED, raft_client_query(client, RAFT_READ_STALE, 0, TEXT(".."), LIMIT_MS, &result, &error));

    const uint32_t waiting = RAFT_READ_LINEARIZABLE | RAFT_READ_WAIT;
    const raft_read reads[] = {{.tag = 1, .consistency = waiting, .data = (const uint8_t *)"...", .length = 3},
                               {.tag = 2, .consistency = waiting, .data = (const uint8_t *)"......", .length = 6},
                               {.tag = 3, .consistency = waiting, .data = (const uint8_t *)"......", .length = 6}};
    const raft_proposal proposals[] = {{.tag = 4, .data = (const uint8_t *)"+", .length = 1},
                                       {.tag = 5, .data = (const uint8_t *)"+", .length = 1}};
    OK(raft_client_query_submit(client, reads, 3, sizeof(raft_read), -1, &error));
    OK(raft_client_propose_submit(client, proposals, 2, sizeof(raft_proposal), LIMIT_MS, &error));
    raft_client_cancel(client, 2);
    run_loop(client, 4);
    CHECK(by_tag[1] == 3 && by_tag[2] == RAFT_ERR_CANCELLED && by_tag[3] == 0 && by_tag[4] == 2 && by_tag[5] == 3);

#ifndef __SANITIZE_THREAD__ /* TSan does not allow new threads in the child of a multithreaded process. */
    int status;
    pid_t child = fork();
    if (child == 0) {
        OK(raft_client_propose_submit(client, proposals, 1, sizeof(raft_proposal), LIMIT_MS, &error));
        run_loop(client, 1);
        _exit(by_tag[4] == 4 && by_tag[3] == 0 ? 0 : 1);
    }
    CHECK(waitpid(child, &status, 0) == child && status == 0);
#endif
    OK(raft_client_query(client, RAFT_READ_LINEARIZABLE, 0, NULL, 0, LIMIT_MS, &result, &error));
    CHECK(raft_result_length(result) == 1);
    raft_result_free(result);

    raft_client_close(client);
    run_loop(client, 1);
    CHECK(by_tag[3] == RAFT_ERR_CLOSED);
    FAILS(RAFT_ERR_END, raft_client_dispatch(client, record_completions, NULL, sizeof(raft_completion), -1, &error));
    FAILS(RAFT_ERR_CLOSED, raft_client_propose(client, TEXT("+"), LIMIT_MS, NULL, &error));
    raft_client_free(client);
    FAILS(RAFT_ERR_HANDLE, raft_client_propose(client, TEXT("+"), LIMIT_MS, NULL, &error));
    OK(raft_server_free(server, &error));
    raft_config_free(config);
    return 0;
}
