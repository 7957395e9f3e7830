/*
 * Calls every function in raft.h with handles that are invalid, already released or of the wrong kind. It also calls
 * them with valid handles from a callback, in a forked child and after the server has closed. Compiles as C and as C++.
 *
 * tests/library/every_function.rs generates calls.inc from the header. There, `handles` holds one handle of each kind,
 * `end_all` calls the functions that terminate a group even from a callback, `release_all` calls those that release an
 * object, and `call_all` calls all the others.
 */
#include <raft/unstable/bindings.h>
#include <raft/evaluate.h>
#include <raft/unstable/simulator.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../check.h"

/* The expected result of a call. */
typedef enum expectation {
    RETURNS, /* may succeed */
    FAILS,   /* must fail if it accepts a handle */
    FORKED   /* must fail if it accepts a server, group, session or member's raft_kv handle */
} expectation;

/*
 * Checks the result of a call that returns a status. `kind` is the kind of its first handle, or NULL. Inspecting an
 * invalid error handle is not a failure.
 */
static void check_status(const char *function, const char *kind, int32_t status, raft_error *error,
                         expectation expected) {
    int is_shared = kind != NULL && (strcmp(kind, "server") == 0 || strcmp(kind, "group") == 0 ||
                                     strcmp(kind, "session") == 0 || strcmp(kind, "kv") == 0);
    int must_fail =
        (expected == FAILS && kind != NULL && strcmp(kind, "error") != 0) || (expected == FORKED && is_shared);
    if ((must_fail && status == RAFT_OK) || (error != NULL) != (raft_error_code(error) != RAFT_OK)) {
        fprintf(stderr, "%s: %s: %s\n", function, raft_enum_name(RAFT_ENUM_STATUS, status), raft_error_message(error));
        abort();
    }
    if (error != NULL) {
        CHECK(raft_error_code(error) == status && raft_error_message(error)[0] != '\0');
        raft_error_free(error);
    }
}

#include "calls.inc"

static void call_and_release(const handles *h, expectation expected) {
    call_all(h, expected);
    end_all(h, expected);
    release_all(h);
}

/* A single server whose state machine calls every function when it receives a command or a query. */
typedef struct host {
    handles good;
    int applied;
    int asked;
} host;

static void call_in_callback(host *host) {
    call_all(&host->good, RETURNS);
    raft_error *error = NULL;
    CHECK(raft_server_close(host->good.server, &error) == RAFT_ERR_IN_CALLBACK);
    raft_error_free(error);
    CHECK(raft_server_free(host->good.server, NULL) == RAFT_ERR_IN_CALLBACK);
}

static size_t apply(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    host *self = (host *)user;
    if (commands[count - 1].length == 3) end_all(&self->good, RETURNS);
    if (self->applied++ == 0) {
        self->good.apply_results = results;
        call_in_callback(self);
        /* Overwrite any results that those calls set. */
        for (size_t i = 0; i < count; i++)
            CHECK(raft_apply_results_set(results, i, (const uint8_t *)"ok", 2) == RAFT_OK);
    }
    return count;
}

static int32_t query(void *user, const raft_query *request, raft_reply *reply) {
    host *self = (host *)user;
    (void)request;
    if (self->asked++ == 0) {
        self->good.reply = reply;
        call_in_callback(self);
    }
    return raft_reply_set(reply, (const uint8_t *)"yes", 3);
}

static void completed(void *user, const raft_completion *completions, size_t count) {
    (void)user, (void)completions, (void)count;
}

static void propose(raft_group *group) {
    raft_result *result = NULL;
    raft_error *error = NULL;
    int32_t status = raft_group_propose(group, (const uint8_t *)"a", 1, 60000, &result, &error);
    if (status != RAFT_OK) fprintf(stderr, "propose: %s\n", raft_error_message(error));
    CHECK(status == RAFT_OK);
    raft_result_free(result);
}

/* Opens a single-server group and creates one object of each kind that an application can own. */
static void open_host(host *host) {
    handles *good = &host->good;
    raft_member member;
    raft_group_options start;
    raft_state_machine machine;
    memset(&member, 0, sizeof member);
    memset(&start, 0, sizeof start);
    memset(&machine, 0, sizeof machine);

    member.id = 1;
    member.address = "127.0.0.1:1";
    start.size = sizeof start;
    start.group = 1;
    start.mode = RAFT_START_BOOTSTRAP;
    start.members = &member;
    start.member_count = 1;
    start.member_stride = sizeof member;

    machine.size = sizeof machine;
    machine.command_stride = sizeof(raft_command);
    machine.completion_stride = sizeof(raft_completion);
    machine.user = host;
    machine.apply = apply;
    machine.query = query;
    machine.completed = completed;

    CHECK(raft_config_new("every", 1, "every", "127.0.0.1:0", &good->config, NULL) == RAFT_OK);
    /* Under valgrind on a busy machine, a write can take longer than the default allows. */
    CHECK(raft_config_set(good->config, "disk_stall_timeout_ms", "60000", NULL) == RAFT_OK);
    CHECK(raft_server_open(good->config, &good->server, NULL) == RAFT_OK);
    CHECK(raft_server_start_group(good->server, &start, &machine, &good->group, NULL) == RAFT_OK);
    CHECK(raft_group_wait_for_leader(good->group, 60000, NULL, NULL) == RAFT_OK);

    CHECK(raft_group_members(good->group, &good->members, NULL) == RAFT_OK);
    CHECK(raft_session_new(good->group, &good->session, NULL) == RAFT_OK);
    start.group = 2;
    CHECK(raft_server_start_coordination(good->server, &start, NULL, 0, &good->kv, NULL) == RAFT_OK);
    CHECK(raft_client_connect("every", "127.0.0.1:1", NULL, 0, &good->client, NULL) == RAFT_OK);
    CHECK(raft_kv_metrics(good->kv, 60000, &good->kv_response, NULL) == RAFT_OK);
    CHECK(raft_config_set(good->config, "colour", "red", &good->error) == RAFT_ERR_SETTING);
}

int main(void) {
    const uintptr_t invented[] = {0, 1, 8, 4097, (uintptr_t)1 << 60, UINTPTR_MAX - 7, UINTPTR_MAX};
    handles bad;
    for (size_t i = 0; i < sizeof invented / sizeof *invented; i++) {
        fill(&bad, (void *)invented[i]);
        call_and_release(&bad, FAILS);
    }

    host host;
    memset(&host, 0, sizeof host);
    open_host(&host);

    /* Wrong kind: rotate the handles so that each function receives another kind. This must not release anything. */
    for (size_t shift = 1; shift < HANDLE_KINDS; shift++) {
        rotate(&bad, &host.good, shift);
        call_and_release(&bad, FAILS);
    }
    CHECK(raft_error_code(host.good.error) == RAFT_ERR_SETTING);
    CHECK(raft_members_count(host.good.members) == 1);

    /* From callbacks. The server must still work afterward, and the borrowed handles must no longer be valid. */
    propose(host.good.group);
    raft_result *answer = NULL;
    raft_error *error = NULL;
    /* The first query calls raft_reply_wait, but is not allowed to wait. */
    CHECK(raft_group_query(host.good.group, RAFT_READ_STALE, 0, NULL, 0, 60000, &answer, NULL) == RAFT_ERR_ABORTED);
    raft_group_query(host.good.group, RAFT_READ_LINEARIZABLE, 0, NULL, 0, 60000, &answer, &error);
    if (error != NULL) fprintf(stderr, "query: %s\n", raft_error_message(error));
    CHECK(raft_result_length(answer) == 3);
    host.good.result = answer;
    CHECK(host.applied > 0 && host.asked > 0);
    propose(host.good.group);
    CHECK(raft_apply_results_set(host.good.apply_results, 0, NULL, 0) == RAFT_ERR_HANDLE);
    CHECK(raft_reply_set(host.good.reply, NULL, 0) == RAFT_ERR_HANDLE);

    pid_t child = fork();
    if (child == 0) {
        call_and_release(&host.good, FORKED);
        _exit(0);
    }
    int status = -1;
    CHECK(waitpid(child, &status, 0) == child);
    CHECK(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    propose(host.good.group);

    raft_group_propose(host.good.group, (const uint8_t *)"end", 3, 60000, NULL, NULL);
    CHECK(raft_server_close(host.good.server, NULL) == RAFT_OK);
    call_and_release(&host.good, RETURNS);

    /* Everything is released now. */
    call_and_release(&host.good, FAILS);
    return 0;
}
