/* Helpers shared by the C tests: assertions, an easily compared state machine, and waiting for a condition. */
#ifndef SUPPORT_H
#define SUPPORT_H

#include <inttypes.h>
#include <pthread.h>
#include <raft/unstable/bindings.h>
#include <raft/evaluate.h>
#include <raft/unstable/simulator.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "check.h"

/* The maximum time that a test waits for any condition. */
#define LIMIT_SECONDS 60

#define OK(call)                                                                                                       \
    do {                                                                                                               \
        raft_error *error = NULL;                                                                                      \
        int32_t status = (call);                                                                                       \
        if (status != RAFT_OK) {                                                                                       \
            fprintf(stderr, "%s:%d: %s: %s: %s\n", __FILE__, __LINE__, #call,                                          \
                    raft_enum_name(RAFT_ENUM_STATUS, status), raft_error_message(error));                              \
            abort();                                                                                                   \
        }                                                                                                              \
        CHECK(error == NULL);                                                                                          \
    } while (0)

/* Checks that the call fails with the expected status and that the error object reports the same status. */
#define FAILS(expected, call)                                                                                          \
    do {                                                                                                               \
        raft_error *error = (raft_error *)-1;                                                                          \
        int32_t status = (call);                                                                                       \
        if (status != (expected)) {                                                                                    \
            fprintf(stderr, "%s:%d: %s: %s, expected %s\n", __FILE__, __LINE__, #call,                                 \
                    raft_enum_name(RAFT_ENUM_STATUS, status), #expected);                                              \
            abort();                                                                                                   \
        }                                                                                                              \
        CHECK(raft_error_code(error) == (expected));                                                                   \
        CHECK(raft_error_message(error)[0] != '\0');                                                                   \
        raft_error_free(error);                                                                                        \
    } while (0)

/* A state machine whose state is the concatenation of all commands. */
typedef struct journal {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    char *text;
    size_t length;
    uint64_t last_revision;
    uint64_t last_log_time;
    uint64_t last_wall_time;
    size_t restored;
    size_t destroyed;
    size_t snapshots_open;
    /* The completions so far; results are copied into `results`. */
    raft_completion completions[4096];
    uint64_t results[4096];
    size_t completed;
    uint32_t role;
    uint64_t leader;
    bool bootstrapped;
    bool removed;
    bool stopped;
    char reason[256];
    /* Alters the digest: 1 makes the callback fail, and any other value is added to the digest. */
    uint64_t skew;
    uint64_t diverged_index;
    /* Optional hook that the `completed` callback calls for each completion. */
    void (*on_completed)(struct journal *, const raft_completion *);
} journal;

static inline void journal_init(journal *j) {
    memset(j, 0, sizeof *j);
    pthread_condattr_t attributes;
    CHECK(pthread_mutex_init(&j->lock, NULL) == 0);
    CHECK(pthread_condattr_init(&attributes) == 0);
    CHECK(pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_cond_init(&j->changed, &attributes) == 0);
}

static inline void journal_append(journal *j, const void *data, size_t length) {
    j->text = realloc(j->text, j->length + length + 1);
    CHECK(j->text != NULL);
    if (length > 0) memcpy(j->text + j->length, data, length);
    j->length += length;
    j->text[j->length] = '\0';
}

static inline size_t journal_apply(void *user, const raft_command *commands, size_t count,
                                   raft_apply_results *results) {
    journal *j = user;
    size_t applied;
    CHECK(count > 0);

    CHECK(pthread_mutex_lock(&j->lock) == 0);
    for (applied = 0; applied < count; applied++) {
        const raft_command *command = &commands[applied];
        CHECK(command->revision > j->last_revision);
        CHECK(command->log_time >= j->last_log_time);
        CHECK(command->wall_time >= j->last_wall_time);
        CHECK(llabs((long long)(command->wall_time / 1000000000) - (long long)time(NULL)) < 600);
        CHECK(command->term > 0);

        if (command->length == 5 && memcmp(command->data, "!fail", 5) == 0) {
            CHECK(raft_fail("told to fail") == 1);
            break;
        }

        journal_append(j, command->data, command->length);
        j->last_revision = command->revision;
        j->last_log_time = command->log_time;
        j->last_wall_time = command->wall_time;
        uint64_t length = j->length;
        CHECK(raft_apply_results_set(results, applied, (const uint8_t *)&length, sizeof length) == RAFT_OK);
        CHECK(raft_apply_results_set(results, count, NULL, 0) == RAFT_ERR_ARGUMENT);
    }

    pthread_cond_broadcast(&j->changed);
    CHECK(pthread_mutex_unlock(&j->lock) == 0);
    return applied;
}

/* The request "text" returns the whole state. All others fail. */
static inline int32_t journal_query(void *user, const raft_query *query, raft_reply *reply) {
    journal *j = user;
    int32_t status = 7;
    CHECK(pthread_mutex_lock(&j->lock) == 0);
    CHECK(query->revision >= j->last_revision && query->log_time >= j->last_log_time);
    CHECK(query->wall_time >= j->last_wall_time);

    if (query->length == 4 && memcmp(query->data, "text", 4) == 0) {
        CHECK(raft_reply_set(reply, (const uint8_t *)"overwritten", 11) == RAFT_OK);
        CHECK(raft_reply_set(reply, (const uint8_t *)j->text, j->length) == RAFT_OK);
        status = 0;
    } else if (query->length > 0) {
        raft_fail("no such question");
    }
    CHECK(pthread_mutex_unlock(&j->lock) == 0);
    return status;
}

typedef struct copy {
    size_t length;
    size_t written;
    char bytes[];
} copy;

static inline int32_t journal_snapshot_begin(void *user, void **snapshot) {
    journal *j = user;
    CHECK(pthread_mutex_lock(&j->lock) == 0);
    copy *c = malloc(sizeof *c + j->length + 1);
    CHECK(c != NULL);
    c->length = j->length;
    c->written = 0;
    if (j->length > 0) memcpy(c->bytes, j->text, j->length);
    j->snapshots_open++;
    *snapshot = c;
    CHECK(pthread_mutex_unlock(&j->lock) == 0);
    return 0;
}

/* Writes at most 1,000 bytes at a time, so that the snapshot takes several steps. */
static inline int32_t journal_snapshot_write(void *user, void *snapshot, uint8_t *buffer, size_t capacity,
                                             size_t *written, bool *done) {
    copy *c = snapshot;
    size_t left = c->length - c->written;
    size_t step = left < 1000 ? left : 1000;
    (void)user;
    if (step > capacity) step = capacity;
    memcpy(buffer, c->bytes + c->written, step);
    c->written += step;
    *written = step;
    *done = c->written == c->length;
    return 0;
}

static inline void journal_snapshot_release(void *user, void *snapshot) {
    journal *j = user;
    CHECK(pthread_mutex_lock(&j->lock) == 0);
    j->snapshots_open--;
    CHECK(pthread_mutex_unlock(&j->lock) == 0);
    free(snapshot);
}

static inline int32_t journal_restore(void *user, raft_snapshot_reader *reader) {
    journal *j = user;
    uint8_t buffer[777];
    size_t length;

    CHECK(pthread_mutex_lock(&j->lock) == 0);
    j->length = 0;
    do {
        CHECK(raft_snapshot_reader_read(reader, buffer, sizeof buffer, &length) == RAFT_OK);
        journal_append(j, buffer, length);
    } while (length > 0);
    CHECK(j->length == raft_snapshot_reader_length(reader));
    CHECK(raft_snapshot_reader_term(reader) > 0);

    j->last_revision = raft_snapshot_reader_revision(reader);
    CHECK(j->last_revision > 0);
    j->restored++;
    pthread_cond_broadcast(&j->changed);
    CHECK(pthread_mutex_unlock(&j->lock) == 0);
    return 0;
}

static inline int32_t journal_digest(void *user, uint8_t *digest) {
    journal *j = user;
    uint64_t sum = 14695981039346656037u;
    CHECK(pthread_mutex_lock(&j->lock) == 0);
    for (size_t i = 0; i < j->length; i++) sum = (sum ^ (uint8_t)j->text[i]) * 1099511628211u;
    sum += j->skew;
    int32_t status = j->skew == 1 ? 5 : 0;
    CHECK(pthread_mutex_unlock(&j->lock) == 0);
    memcpy(digest, &sum, sizeof sum);
    return status;
}

static inline void journal_completed(void *user, const raft_completion *completions, size_t count) {
    journal *j = user;
    CHECK(count > 0);
    for (size_t i = 0; i < count; i++) {
        CHECK(pthread_mutex_lock(&j->lock) == 0);
        CHECK(j->completed < sizeof j->completions / sizeof *j->completions);
        j->completions[j->completed] = completions[i];
        j->results[j->completed] = 0;
        if (completions[i].status == RAFT_OK && completions[i].result_length == sizeof(uint64_t)) {
            memcpy(&j->results[j->completed], completions[i].result, sizeof(uint64_t));
        }
        j->completed++;
        pthread_cond_broadcast(&j->changed);
        CHECK(pthread_mutex_unlock(&j->lock) == 0);
        if (j->on_completed != NULL) j->on_completed(j, &completions[i]);
    }
}

static inline void journal_event(void *user, const raft_event *event) {
    journal *j = user;
    CHECK(event->size >= sizeof *event);
    CHECK(event->message != NULL);

    CHECK(pthread_mutex_lock(&j->lock) == 0);
    if (event->kind == RAFT_EVENT_BOOTSTRAPPED) j->bootstrapped = true;
    if (event->kind == RAFT_EVENT_ROLE) {
        j->role = event->role;
        j->leader = event->leader;
    }
    if (event->kind == RAFT_EVENT_REMOVED) j->removed = true;
    if (event->kind == RAFT_EVENT_DIVERGED) j->diverged_index = event->index;
    if (event->kind == RAFT_EVENT_GROUP_STOPPED) {
        j->stopped = true;
        snprintf(j->reason, sizeof j->reason, "%s", event->message);
    }

    pthread_cond_broadcast(&j->changed);
    CHECK(pthread_mutex_unlock(&j->lock) == 0);
}

static inline void journal_destroy(void *user) {
    journal *j = user;
    j->destroyed++;
}

static inline raft_state_machine journal_machine(journal *j) {
    return (raft_state_machine){
        RAFT_STATE_MACHINE_INIT,
        .user = j,
        .destroy = journal_destroy,
        .apply = journal_apply,
        .query = journal_query,
        .snapshot_begin = journal_snapshot_begin,
        .snapshot_write = journal_snapshot_write,
        .snapshot_release = journal_snapshot_release,
        .restore = journal_restore,
        .completed = journal_completed,
        .event = journal_event,
        .digest = journal_digest,
    };
}

/* Frees a journal, and checks that `destroy` was called exactly once. */
static inline void journal_end(journal *j) {
    CHECK(j->destroyed == 1);
    CHECK(j->snapshots_open == 0);
    free(j->text);
    CHECK(pthread_cond_destroy(&j->changed) == 0);
    CHECK(pthread_mutex_destroy(&j->lock) == 0);
}

/* Blocks until the condition is true. The condition is evaluated with the lock held. */
#define WAIT(j, condition)                                                                                             \
    do {                                                                                                               \
        struct timespec until;                                                                                         \
        CHECK(clock_gettime(CLOCK_MONOTONIC, &until) == 0);                                                            \
        until.tv_sec += LIMIT_SECONDS;                                                                                 \
        CHECK(pthread_mutex_lock(&(j)->lock) == 0);                                                                    \
        while (!(condition)) CHECK(pthread_cond_timedwait(&(j)->changed, &(j)->lock, &until) == 0);                    \
        CHECK(pthread_mutex_unlock(&(j)->lock) == 0);                                                                  \
    } while (0)

/* The process ID from which addresses are derived, or 0 for the current process. */
static pid_t addresses_of;

/* A loopback address that no other test process uses. */
static inline const char *address_of(uint64_t id) {
    static char addresses[8][64];
    unsigned pid = (unsigned)(addresses_of != 0 ? addresses_of : getpid());
    CHECK(id < 8);
    snprintf(addresses[id], sizeof addresses[id], "127.%u.%u.%u:%u", 1 + (pid >> 16) % 250, (pid >> 8) % 256,
             1 + pid % 250, 7000 + (unsigned)id);
    return addresses[id];
}

/* Creates a configuration for server `id` under the working directory, with timeouts that tolerate a busy machine. */
static inline raft_config *config_of(uint64_t id) {
    raft_config *config = NULL;
    char directory[32];
    snprintf(directory, sizeof directory, "server-%" PRIu64, id);
    OK(raft_config_new("test", id, directory, address_of(id), &config, &error));
    OK(raft_config_set(config, "election_timeout_ms", "500", &error));
    OK(raft_config_set(config, "segment_bytes", "1048576", &error));
    OK(raft_config_set(config, "log_target_bytes", "8388608", &error));
    return config;
}

/* Opens a server, and releases its configuration. */
static inline raft_server *open_with(raft_config *config) {
    raft_server *server = NULL;
    OK(raft_server_open(config, &server, &error));
    raft_config_free(config);
    return server;
}

static inline raft_server *open_server(uint64_t id) {
    return open_with(config_of(id));
}

/* Opens a server whose callbacks run in raft_server_dispatch. */
static inline raft_server *open_for_dispatch(uint64_t id) {
    raft_config *config = config_of(id);
    OK(raft_config_set(config, "dispatch", "host", &error));
    return open_with(config);
}

/* The options of group 1 with servers 1 to `count`; the first start bootstraps it. */
static inline raft_group_options options_of(uint64_t count) {
    static raft_member members[8];
    for (uint64_t id = 1; id <= count; id++) {
        members[id - 1] = (raft_member){
            .id = id, .address = address_of(id), .metadata = (const uint8_t *)"metadata", .metadata_length = 8};
    }
    return (raft_group_options){RAFT_GROUP_OPTIONS_INIT, .group = 1, .mode = RAFT_START_BOOTSTRAP, .members = members,
                                .member_count = count};
}

static inline raft_group *start_with(raft_server *server, raft_group_options options, raft_state_machine machine) {
    raft_group *group = NULL;
    OK(raft_server_start_group(server, &options, &machine, &group, &error));
    return group;
}

/* Starts group 1 with servers 1 to `count`, and with an empty journal in `j`. */
static inline raft_group *start_group(raft_server *server, uint64_t count, journal *j) {
    journal_init(j);
    return start_with(server, options_of(count), journal_machine(j));
}

static inline raft_group_info group_info(raft_group *group) {
    raft_group_info info = {.size = sizeof info};
    OK(raft_group_status(group, &info, &error));
    return info;
}

/* Multi-server test state, indexed by server ID. An entry in `servers` is NULL if that server is not running. */
static raft_server *servers[8];
static raft_group *groups[8];
static journal journals[8];

/* Starts one of three servers. */
static inline void start_server(uint64_t id) {
    servers[id] = open_server(id);
    groups[id] = start_group(servers[id], 3, &journals[id]);
}

static inline void stop_server(uint64_t id) {
    OK(raft_server_free(servers[id], &error));
    servers[id] = NULL;
    journal_end(&journals[id]);
}

/* Waits until a server reports that it is the leader, and returns its ID. */
static inline uint64_t find_leader(void) {
    struct timespec pause = {.tv_sec = 0, .tv_nsec = 1000000};
    for (int round = 0; round < LIMIT_SECONDS * 1000; round++) {
        for (uint64_t id = 1; id < 8; id++) {
            if (servers[id] != NULL && group_info(groups[id]).role == RAFT_ROLE_LEADER) return id;
        }
        nanosleep(&pause, NULL);
    }
    abort();
}

/* Builds a proposal from a string. */
static inline raft_proposal text_proposal(uint64_t tag, const char *text) {
    return (raft_proposal){.tag = tag, .data = (const uint8_t *)text, .length = strlen(text)};
}

/* Submits one query. Returns the status. */
static inline int32_t submit_query(raft_group *group, uint64_t tag, uint32_t consistency, const char *text,
                                   size_t length) {
    raft_read read = {.tag = tag, .consistency = consistency, .data = (const uint8_t *)text, .length = length};
    return raft_group_query_submit(group, &read, 1, sizeof(raft_read), -1, NULL);
}

/* Proposes a string and returns the command's revision. */
static inline uint64_t propose_text(raft_group *group, const char *text) {
    raft_result *result = NULL;
    OK(raft_group_propose(group, (const uint8_t *)text, strlen(text), 30000, &result, &error));
    uint64_t revision = raft_result_revision(result);
    CHECK(raft_result_length(result) == sizeof(uint64_t));
    raft_result_free(result);
    return revision;
}

#endif
