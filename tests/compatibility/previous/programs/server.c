/* Runs a named member with the state machine of journals.py until SIGTERM. It takes the same settings as server.py. */
#include <signal.h>
#include <string.h>
#include <raft/admin.h>

#include "check.h"

static uint8_t *text;
static size_t length;

static void append(const uint8_t *data, size_t count) {
    text = realloc(text, length + count + 1);
    CHECK(text != NULL);
    memcpy(text + length, data, count);
    length += count;
}

static size_t apply(void *user, const raft_command *commands, size_t count, raft_apply_results *results) {
    for (size_t i = 0; i < count; i++) {
        const raft_command *command = &commands[i];
        if (command->length == 0 || command->data[command->length - 1] != '\n') {
            raft_apply_results_reject(results, i, 7, "not a line");
            continue;
        }

        append(command->data, command->length);
        char result[96];
        raft_apply_results_set(results, i, result, snprintf(result, sizeof result, "%s %zu", command->client, length));
    }
    return count;
}

static int32_t save(void *user, raft_reply *reply) {
    return raft_reply_set(reply, text, length);
}

static int32_t query(void *user, const raft_query *request, raft_reply *reply) {
    return save(user, reply);
}

static int32_t restore(void *user, raft_snapshot_reader *reader) {
    const uint8_t *data;
    size_t count;
    if (raft_snapshot_reader_read_to_end(reader, &data, &count) != RAFT_OK) return 1;
    length = 0;
    append(data, count);
    return 0;
}

static int32_t digest(void *user, uint8_t *out) {
    uint64_t hash = 0;
    for (size_t i = 0; i < length; i++) hash = hash * 31 + text[i];
    memset(out, 0, RAFT_DIGEST_BYTES);
    memcpy(out, &hash, sizeof hash);
    return 0;
}

static void print_log(void *user, uint32_t level, uint64_t group, const char *message) {
    fprintf(stderr, "%s\n", message);
}

static const char *value_of(const char *pair) {
    return strchr(pair, '=') + 1;
}

int main(int argc, char **argv) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigprocmask(SIG_BLOCK, &signals, NULL);

    /* The first three settings are the cluster, the data directory and the listen address. */
    raft_config *config;
    OK(raft_config_new(value_of(argv[1]), 0, value_of(argv[2]), value_of(argv[3]), &config, &error));
    OK(raft_config_set_log(config, RAFT_LOG_INFO, print_log, NULL, &error));
    for (int i = 4; i < argc; i++) {
        const char *value = value_of(argv[i]);
        OK(raft_config_set(config, strtok(argv[i], "="), value, &error));
    }

    raft_state_machine machine = {
        RAFT_STATE_MACHINE_INIT, .apply = apply, .query = query, .save = save, .restore = restore, .digest = digest,
    };
    raft_group_options options = {RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_BOOTSTRAP};
    raft_server *server;
    raft_group *group;
    OK(raft_server_open(config, &server, &error));
    OK(raft_server_start_group(server, &options, &machine, &group, &error));

    int received;
    sigwait(&signals, &received);
    OK(raft_server_free(server, &error));
    return 0;
}
