/*
 * A benchmark server that generates load the way typical applications do. It accepts the same arguments as node.c, and
 * handles these requests:
 *
 *   threads COUNT BYTES MS    COUNT threads block in raft_group_propose
 *   session COUNT BYTES MS    COUNT commands are outstanding in one session
 *   steady RATE BYTES MS      RATE commands per second, at random times
 *   reads RATE BYTES MS       like steady, but measures a linearizable read that is made every millisecond meanwhile
 *   barrier COUNT 0 MS        COUNT threads repeat a lease barrier
 *   client COUNT BYTES MS     COUNT commands are outstanding in a client of this server, which needs client_listen
 *   status
 */
#include "common.h"

#include <math.h>
#include <raft/client.h>

/* A tag below MAX_OUTSTANDING is an index into `proposed_ns`. Any other tag is the time of the proposal. */
enum { MAX_OUTSTANDING = 4096, TIMEOUT_MS = 10000 };

static struct host host;
static struct raft_group *group;
static struct raft_session *session;
static uint8_t data[1 << 16];
static size_t bytes;
static atomic_bool measures_reads;
static uint64_t begin_ns, end_ns, proposed_ns[MAX_OUTSTANDING];
static atomic_uint_fast64_t buckets[BUCKETS], failures, outstanding, applied;

static void record_latency(uint64_t since, uint64_t now) {
    if (now >= begin_ns && now < end_ns)
        atomic_fetch_add_explicit(&buckets[bucket_of(now - since)], 1, memory_order_relaxed);
}

static size_t apply(void *user, const struct raft_command *commands, size_t count, struct raft_apply_results *results) {
    (void)user;
    for (size_t i = 0; i < count; i++) raft_apply_results_set(results, i, (const uint8_t *)&commands[i].revision, 8);
    applied += count;
    return count;
}

static int32_t snapshot_begin(void *user, void **snapshot) {
    (void)user;
    *snapshot = allocate(1, sizeof(uint64_t));
    *(uint64_t *)*snapshot = applied;
    return 0;
}

static int32_t snapshot_write(void *user, void *snapshot, uint8_t *buffer, size_t capacity, size_t *written,
                              bool *done) {
    (void)user, (void)capacity;
    memcpy(buffer, snapshot, *written = sizeof(uint64_t));
    *done = true;
    return 0;
}

static int32_t restore(void *user, struct raft_snapshot_reader *reader) {
    (void)user;
    uint64_t count = 0;
    size_t length;
    int32_t status = raft_snapshot_reader_read(reader, (uint8_t *)&count, sizeof count, &length);
    applied = count;
    return status;
}

static void submit_in_session(const struct raft_proposal *proposals, size_t count, uint64_t now) {
    for (size_t i = 0; i < count; i++) proposed_ns[proposals[i].tag] = now;
    struct raft_error *error = NULL;
    must(raft_session_propose_submit(session, proposals, count, sizeof *proposals, TIMEOUT_MS, &error), &error,
         "proposing");
}

static void completed(void *user, const struct raft_completion *completions, size_t count) {
    (void)user;
    static struct raft_proposal again[MAX_OUTSTANDING];
    uint64_t now = now_ns();
    size_t more = 0;

    for (size_t i = 0; i < count; i++) {
        uint64_t tag = completions[i].tag;
        if (completions[i].outcome != RAFT_OUTCOME_APPLIED) failures++;
        if (!measures_reads) record_latency(tag < MAX_OUTSTANDING ? proposed_ns[tag] : tag, now);
        if (tag < MAX_OUTSTANDING && now < end_ns)
            again[more++] = (struct raft_proposal){.tag = tag, .data = data, .length = bytes};
    }

    if (more > 0) submit_in_session(again, more, now);
    outstanding -= count - more;
}

static void *call(void *unused) {
    for (uint64_t since = now_ns(), now; since < end_ns; since = now) {
        struct raft_result *result = NULL;
        if (raft_group_propose(group, data, bytes, TIMEOUT_MS, &result, NULL) != RAFT_OK) failures++;
        raft_result_free(result);
        record_latency(since, now = now_ns());
    }
    return unused;
}

static void *pass_barriers(void *unused) {
    for (uint64_t since = now_ns(), now; since < end_ns; since = now) {
        if (raft_group_read_barrier(group, RAFT_READ_LEASE, 0, TIMEOUT_MS, NULL, NULL) != RAFT_OK) failures++;
        record_latency(since, now = now_ns());
    }
    return unused;
}

static void from_threads(size_t count, void *(*body)(void *)) {
    static pthread_t threads[MAX_OUTSTANDING];
    for (size_t i = 0; i < count; i++) {
        if (pthread_create(&threads[i], NULL, body, NULL) != 0) exit(1);
    }
    for (size_t i = 0; i < count; i++) pthread_join(threads[i], NULL);
}

static void in_session(size_t count) {
    static struct raft_proposal first[MAX_OUTSTANDING];
    for (size_t i = 0; i < count; i++) first[i] = (struct raft_proposal){.tag = i, .data = data, .length = bytes};
    outstanding = count;
    submit_in_session(first, count, now_ns());
}

static void submit_to_client(struct raft_client *client, size_t count) {
    static struct raft_proposal proposals[MAX_OUTSTANDING];
    uint64_t now = now_ns();
    for (size_t i = 0; i < count; i++) proposals[i] = (struct raft_proposal){.tag = now, .data = data, .length = bytes};
    struct raft_error *error = NULL;
    must(raft_client_propose_submit(client, proposals, count, sizeof *proposals, TIMEOUT_MS, &error), &error,
         "proposing");
    outstanding += count;
}

static void completed_in_client(void *client, const struct raft_completion *completions, size_t count) {
    uint64_t now = now_ns();
    for (size_t i = 0; i < count; i++) {
        if (completions[i].outcome != RAFT_OUTCOME_APPLIED) failures++;
        record_latency(completions[i].tag, now);
    }
    outstanding -= count;
    if (now < end_ns) submit_to_client(client, count);
}

static void through_client(size_t count) {
    struct raft_error *error = NULL;
    struct raft_server_info info = {.size = sizeof info};
    must(raft_server_status(host.server, &info, &error), &error, "reading the status");
    char address[32];
    snprintf(address, sizeof address, "127.0.0.1:%" PRIu32, info.client_port);

    struct raft_client *client = NULL;
    must(raft_client_connect("bench", address, NULL, 0, &client, &error), &error, "connecting");
    for (submit_to_client(client, count); outstanding > 0;) {
        raft_client_dispatch(client, completed_in_client, client, sizeof(raft_completion), TIMEOUT_MS, NULL);
    }
    raft_client_free(client);
}

static void at_random_times(size_t rate) {
    for (uint64_t due = now_ns(); (due += (uint64_t)(-log(1 - drand48()) * 1e9 / (double)rate)) < end_ns;) {
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME,
                        &(struct timespec){(time_t)(due / 1000000000), (long)(due % 1000000000)}, NULL);
        struct raft_proposal proposal = {.tag = now_ns(), .data = data, .length = bytes};
        struct raft_error *error = NULL;
        outstanding++;
        must(raft_group_propose_submit(group, &proposal, 1, sizeof proposal, TIMEOUT_MS, &error), &error, "proposing");
    }
}

static void *read_periodically(void *unused) {
    for (uint64_t since; usleep(1000), (since = now_ns()) < end_ns;) {
        if (raft_group_read_barrier(group, RAFT_READ_LINEARIZABLE, 0, TIMEOUT_MS, NULL, NULL) != RAFT_OK) failures++;
        record_latency(since, now_ns());
    }
    return unused;
}

static void with_reads(size_t rate) {
    pthread_t reader;
    if (pthread_create(&reader, NULL, read_periodically, NULL) != 0) exit(1);
    at_random_times(rate);
    pthread_join(reader, NULL);
}

static void load(const char *name, size_t count, uint64_t ms) {
    static struct histogram all;
    memset(buckets, 0, sizeof buckets);
    failures = 0;
    begin_ns = now_ns() + WARM_UP_NS;
    end_ns = begin_ns + ms * 1000000;

    measures_reads = strcmp(name, "reads") == 0;
    if (measures_reads) {
        with_reads(count);
    } else if (strcmp(name, "steady") == 0) {
        at_random_times(count);
    } else if (strcmp(name, "session") == 0) {
        in_session(count);
    } else if (strcmp(name, "client") == 0) {
        through_client(count);
    } else {
        from_threads(count, strcmp(name, "barrier") == 0 ? pass_barriers : call);
    }
    while (outstanding > 0) usleep(10000);

    all.count = 0;
    for (size_t i = 0; i < BUCKETS; i++) all.count += all.buckets[i] = buckets[i];
    if (failures > 0) {
        answer("{\"reply\": \"%s\", \"error\": \"some commands were not applied\"}", name);
    } else {
        answer("{\"reply\": \"%s\", \"commands_per_s\": %" PRIu64 ", \"p50_us\": %.3f, \"p99_us\": %.1f}", name,
               all.count * 1000 / ms, percentile_us(&all, 0.5), percentile_us(&all, 0.99));
    }
}

int main(int argc, char **argv) {
    open_host(&host, argc, argv);
    struct raft_state_machine machine = {RAFT_STATE_MACHINE_INIT,
                                         .apply = apply,
                                         .completed = completed,
                                         .restore = restore,
                                         .snapshot_begin = snapshot_begin,
                                         .snapshot_write = snapshot_write,
                                         .snapshot_release = snapshot_release};
    struct raft_error *error = NULL;
    group = start_group(&host, 1, &machine);
    must(raft_session_new(group, &session, &error), &error, "creating a session");

    for (char line[MAX_LINE], name[16]; fgets(line, sizeof line, stdin) != NULL;) {
        size_t count;
        uint64_t ms;
        if (sscanf(line, "%15s %zu %zu %" SCNu64, name, &count, &bytes, &ms) == 4) {
            bool is_rate = strcmp(name, "steady") == 0 || strcmp(name, "reads") == 0;
            if (bytes > sizeof data || (count > MAX_OUTSTANDING && !is_rate)) return 2;
            load(name, count, ms);
            continue;
        }

        struct raft_group_info info = {.size = sizeof info};
        must(raft_group_status(group, &info, &error), &error, "reading the status");
        answer("{\"reply\": \"status\", \"role\": \"%s\", \"term\": %" PRIu64 ", \"leader\": %" PRIu64
               ", \"commit\": %" PRIu64 ", \"applied\": %" PRIu64 ", \"commands\": %" PRIu64 ", \"checksum\": 0}",
               raft_enum_name(RAFT_ENUM_ROLE, info.role), info.term, info.leader, info.commit_index, info.applied_index,
               (uint64_t)applied);
    }
    return raft_server_free(host.server, NULL);
}
