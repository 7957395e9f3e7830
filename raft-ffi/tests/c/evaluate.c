/* Tests a state machine that evaluates commands, with callbacks and in poll mode. */
#include "support.h"

/* The state is a number. A command adds its length, and its effect and result are the new number. */
static uint64_t total;

static int32_t evaluate(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    uint64_t next = total;
    (void)user;
    CHECK(raft_apply_results_set_effect(results, count, NULL, 0) == RAFT_ERR_ARGUMENT);
    CHECK(raft_apply_results_wake(results, "", 0) == RAFT_ERR_ARGUMENT);
    for (size_t i = 0; i < count; i++) {
        if (commands[i].length == 0) {
            CHECK(raft_apply_results_reject(results, i, 5, "empty") == RAFT_OK);
            continue;
        }
        if (commands[i].data[0] == '!') return raft_fail("told to fail");
        next += commands[i].length;
        CHECK(raft_apply_results_set_effect(results, i, &next, sizeof next) == RAFT_OK);
        CHECK(raft_apply_results_set(results, i, &next, sizeof next) == RAFT_OK);
    }
    return 0;
}

static size_t apply(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    (void)user;
    CHECK(raft_apply_results_set_effect(results, 0, NULL, 0) == RAFT_ERR_ARGUMENT);
    for (size_t i = 0; i < count; i++) {
        CHECK(commands[i].flags == RAFT_COMMAND_EFFECT && commands[i].length == sizeof total);
        memcpy(&total, commands[i].data, sizeof total);
    }
    return count;
}

/* The same state machine in poll mode. The test proposes one command at a time. */
static void execute(const raft_work *work) {
    const raft_work_item *item = work->items;
    uint64_t next = 0;
    raft_work_result result = {.length = sizeof next};
    raft_work_answer answer = {.size = sizeof answer, .result_stride = sizeof result, .result_count = work->item_count};

    if (work->kind == RAFT_WORK_EVALUATE) {
        CHECK(work->item_count == 1 && item->revision > 0);
        next = total + item->length;
        answer.data = (const uint8_t *)&next;
        answer.length = sizeof next;
        answer.results = answer.effects = &result;
        answer.effect_count = 1;
        if (item->length == 0) {
            result = (raft_work_result){.is_rejected = 1, .rejection_code = 5};
        } else if (work->data[item->offset] == '!') {
            answer.failure = "told to fail";
        }
    } else if (work->kind == RAFT_WORK_APPLY) {
        item += work->item_count - 1;
        CHECK(item->flags == RAFT_COMMAND_EFFECT && item->outcome == 0);
        memcpy(&total, work->data + item->offset, sizeof total);
    }
    OK(raft_work_done(work, &answer, &error));
}

static void *poll(void *server) {
    const raft_work *work = NULL;
    while (raft_server_poll(server, sizeof(raft_work_item), -1, &work, NULL) == RAFT_OK) execute(work);
    return NULL;
}

static void check_rejected(raft_group *group, const char *command, int32_t code) {
    raft_error *error = NULL;
    CHECK(raft_group_propose(group, command, strlen(command), 30000, NULL, &error) == RAFT_ERR_REJECTED);
    CHECK(raft_error_rejection_code(error) == code);
    CHECK(code != RAFT_EVALUATION_FAILED || strstr(raft_error_message(error), "told to fail") != NULL);
    raft_error_free(error);
}

static void check_commands(raft_group *group, uint64_t before) {
    check_rejected(group, "", 5);
    check_rejected(group, "!", RAFT_EVALUATION_FAILED);

    raft_result *result = NULL;
    uint64_t expected = before + 3;
    OK(raft_group_propose(group, "abc", 3, 30000, &result, &error));
    CHECK(raft_result_length(result) == sizeof expected);
    CHECK(memcmp(raft_result_data(result), &expected, sizeof expected) == 0 && total == expected);
    raft_result_free(result);
}

int main(void) {
    raft_server *server = open_server(1);
    raft_state_machine machine = {RAFT_STATE_MACHINE_INIT, .apply = apply, .evaluate = evaluate};
    check_commands(start_with(server, options_of(1), machine), 0);
    OK(raft_server_free(server, &error));

    total = 0;
    server = open_server(1);
    raft_group_options options = options_of(1);
    raft_group *group = NULL;
    FAILS(RAFT_ERR_GROUP_START, raft_server_start_polled_group(server, &options, NULL, 0, 0, &group, &error));
    OK(raft_server_start_polled_evaluating_group(server, &options, NULL, 0, 0, &group, &error));
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, poll, server) == 0);
    check_commands(group, 3);

    OK(raft_server_close(server, &error));
    CHECK(pthread_join(thread, NULL) == 0);
    OK(raft_server_free(server, &error));
    return 0;
}
