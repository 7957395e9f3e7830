/*
 * A benchmark server: one group with a trivial state machine, and a load generator.
 *
 * The main thread reads requests from standard input (see bench/README.md) and responds to each with one line of JSON.
 * It starts a load run and reports the result. During the run, the `completed` callback submits an array with one new
 * proposal per completion, which keeps the number of outstanding commands constant. The server closes on end of input
 * or SIGTERM.
 *
 * Usage: bench-node --cluster NAME --id N --data DIR --member ID=HOST:PORT ... [--config KEY=VALUE ...] [--lease MS]
 *        bench-node --secret      prints a value for the `secret` setting
 *
 * If the environment has BENCH_EVALUATE_US, the state machine evaluates commands, and spends that long on each.
 */
#include "common.h"

#include <raft/evaluate.h>

enum { PROBE_RETRY_MS = 1 };

static const uint64_t GROUP = 1;
static const uint64_t PROBE_TAG = UINT64_C(1) << 63;

/* The state machine: the number of commands, and a checksum of their order and of the first and last bytes of each. */
struct state {
    uint64_t commands;
    uint64_t checksum;
};

/* The kinds of load, and their names in requests and responses. */
enum load_kind { ARRAYS, SINGLES, COUNTED, READS, LEASE_READS, LOAD_KINDS };

static const char *const LOAD_NAMES[LOAD_KINDS] = {"run", "single", "load", "read", "lease"};

/*
 * A load run in progress. The main thread initializes it and proposes the first array. The `completed` callback then
 * owns it until `load_ended` is set.
 */
struct load {
    size_t outstanding, bytes;
    uint64_t begin_ns, end_ns; /* the measurement window */
    uint64_t limit;            /* total proposals; UINT64_MAX for a timed run */
    uint64_t proposed, in_flight;
    uint64_t first_ns, last_ns, measured;
    int32_t failed; /* RAFT_OK, or the error that stopped the run */
    uint8_t *data;  /* `bytes` for every slot */
    uint64_t *since_ns;
    struct raft_proposal *proposals;
    struct histogram latencies;
    enum load_kind kind;
};

struct probe {
    bool active, waiting; /* waiting: proposed, not completed */
    uint64_t above_term, retry_at_ns;
    uint64_t tag;
};

static struct {
    struct raft_server *server;
    struct raft_group *group;
    int wake; /* an eventfd that the callback uses to wake the main thread */

    pthread_mutex_t state_lock;
    struct state state;
    uint64_t evaluate_ns;

    struct load load;
    bool loading;
    atomic_bool load_ended;

    struct probe probe; /* used by the main thread only */
    pthread_mutex_t probe_lock;
    struct { /* the result, set by the callback */
        bool completed, applied;
        uint64_t tag, at_ns, term;
    } probed;
} node = {.state_lock = PTHREAD_MUTEX_INITIALIZER, .probe_lock = PTHREAD_MUTEX_INITIALIZER};

static void wake_main(void) {
    uint64_t one = 1;
    if (write(node.wake, &one, sizeof one) != (ssize_t)sizeof one) abort();
}

static uint64_t mix(uint64_t sum, uint64_t value) {
    return (sum ^ value) * UINT64_C(0x9e3779b97f4a7c15) + (sum >> 29);
}

static size_t apply(void *user, const struct raft_command *commands, size_t count, struct raft_apply_results *results) {
    (void)user;
    pthread_mutex_lock(&node.state_lock);
    struct state state = node.state;

    for (size_t i = 0; i < count; i++) {
        uint64_t ends[2] = {0, 0};
        if (commands[i].length >= sizeof ends[0]) {
            memcpy(&ends[0], commands[i].data, sizeof ends[0]);
            memcpy(&ends[1], commands[i].data + commands[i].length - sizeof ends[1], sizeof ends[1]);
        }
        state.commands++;
        state.checksum = mix(mix(mix(state.checksum, ends[0]), ends[1]), commands[i].revision);
        raft_apply_results_set(results, i, (const uint8_t *)&state.commands, sizeof state.commands);
    }

    node.state = state;
    pthread_mutex_unlock(&node.state_lock);
    return count;
}

/* The effect of a command is its first eight bytes, and the result is the same as without evaluation. */
static int32_t evaluate(void *user, const struct raft_command *commands, size_t count,
                        struct raft_apply_results *results) {
    (void)user;
    uint64_t number = node.state.commands;
    for (size_t i = 0; i < count; i++) {
        if (node.evaluate_ns > 0) {
            for (uint64_t end_ns = now_ns() + node.evaluate_ns; now_ns() < end_ns;) {
            }
        }
        number++;
        raft_apply_results_set_effect(results, i, commands[i].data, commands[i].length < 8 ? commands[i].length : 8);
        raft_apply_results_set(results, i, &number, sizeof number);
    }
    return 0;
}

/* A snapshot is a copy of the state. */
static int32_t snapshot_begin(void *user, void **out) {
    (void)user;
    struct state *snapshot = allocate(1, sizeof *snapshot);
    *snapshot = node.state;
    *out = snapshot;
    return 0;
}

static int32_t snapshot_write(void *user, void *from, uint8_t *buffer, size_t capacity, size_t *written, bool *done) {
    (void)user;
    if (capacity < sizeof(struct state)) return 1;
    memcpy(buffer, from, sizeof(struct state));
    *written = sizeof(struct state);
    *done = true;
    return 0;
}

static int32_t restore(void *user, struct raft_snapshot_reader *reader) {
    (void)user;
    struct state state;
    size_t length;
    if (raft_snapshot_reader_read(reader, (uint8_t *)&state, sizeof state, &length) != RAFT_OK ||
        length != sizeof state)
        return 1;
    pthread_mutex_lock(&node.state_lock);
    node.state = state;
    pthread_mutex_unlock(&node.state_lock);
    return 0;
}

static bool is_timed(const struct load *load) {
    return load->kind != COUNTED;
}

static int32_t submit_read(uint64_t tag, uint32_t consistency) {
    raft_read read = {.tag = tag, .consistency = consistency};
    return raft_group_read_barrier_submit(node.group, &read, 1, sizeof(raft_read), -1, NULL);
}

/* Submits `count` requests, with one call or with several. Returns how many were accepted. */
static size_t submit(const struct load *load, size_t count, int32_t *status) {
    size_t done = 0;
    for (; done < count; done++) {
        const struct raft_proposal *proposal = &load->proposals[done];
        switch (load->kind) {
        case SINGLES:
            *status = raft_group_propose_submit(node.group, proposal, 1, sizeof(raft_proposal), -1, NULL);
            break;
        case READS: *status = submit_read(proposal->tag, RAFT_READ_LINEARIZABLE); break;
        case LEASE_READS: *status = submit_read(proposal->tag, RAFT_READ_LEASE); break;
        default:
            *status = raft_group_propose_submit(node.group, load->proposals, count, sizeof(raft_proposal), -1, NULL);
            return *status == RAFT_OK ? count : 0;
        }
        if (*status != RAFT_OK) break;
    }
    return done;
}

/*
 * Proposes the first `count` elements of load.proposals, whose tags are their slot numbers, or submits that many reads.
 * The counters are incremented first, because completions can arrive before the call returns, at which point the
 * callback owns the load.
 */
static int32_t propose_batch(struct load *load, size_t count) {
    uint64_t now = now_ns();
    for (size_t i = 0; i < count; i++) {
        struct raft_proposal *proposal = &load->proposals[i];
        size_t slot = (size_t)proposal->tag;
        uint8_t *data = load->data + slot * load->bytes;
        uint64_t number = load->proposed + i;
        if (load->bytes >= sizeof number) memcpy(data, &number, sizeof number);
        proposal->data = data;
        proposal->length = load->bytes;
        load->since_ns[slot] = now;
    }

    load->in_flight += count;
    load->proposed += count;
    int32_t status = RAFT_OK;
    load->in_flight -= count - submit(load, count, &status);
    return status;
}

static size_t load_completed(struct load *load, const struct raft_completion *completions, size_t count) {
    uint64_t now = now_ns();
    bool within = now >= load->begin_ns && now < load->end_ns;
    size_t taken = 0, again = 0;
    for (; taken < count && completions[taken].tag < PROBE_TAG; taken++) {
        const struct raft_completion *completion = &completions[taken];
        size_t slot = (size_t)completion->tag;
        if (completion->outcome != RAFT_OUTCOME_APPLIED) {
            load->failed = completion->status;
        } else if (within) {
            load->latencies.buckets[bucket_of(now - load->since_ns[slot])]++;
            load->latencies.count++;
        }
        if (load->proposed + again < load->limit) load->proposals[again++].tag = slot;
    }
    load->in_flight -= taken;

    if (within) {
        /* The measurement starts when the first completions arrive, so the first batch is not counted. */
        if (load->first_ns == 0) {
            load->first_ns = now;
        } else {
            load->measured += taken;
        }
        load->last_ns = now;
    }

    if (load->failed == RAFT_OK && again > 0 && !(is_timed(load) && now >= load->end_ns)) {
        load->failed = propose_batch(load, again);
    }
    if (load->in_flight == 0) {
        atomic_store_explicit(&node.load_ended, true, memory_order_release);
        wake_main();
    }
    return taken;
}

static void completed(void *user, const struct raft_completion *completions, size_t count) {
    (void)user;
    for (size_t i = 0; i < count;) {
        if (completions[i].tag < PROBE_TAG) {
            i += load_completed(&node.load, completions + i, count - i);
            continue;
        }
        pthread_mutex_lock(&node.probe_lock);
        node.probed.completed = true;
        node.probed.applied = completions[i].outcome == RAFT_OUTCOME_APPLIED;
        node.probed.tag = completions[i].tag;
        node.probed.term = completions[i].term;
        node.probed.at_ns = now_ns();
        pthread_mutex_unlock(&node.probe_lock);
        wake_main();
        i++;
    }
}

static void on_event(void *user, const struct raft_event *event) {
    (void)user;
    fprintf(stderr,
            "%" PRIu64 ".%06" PRIu64 " event %u: role %u term %" PRIu64 " leader %" PRIu64 " server %" PRIu64 " %s\n",
            now_ns() / 1000000000, now_ns() / 1000 % 1000000, event->kind, event->role, event->term, event->leader,
            event->server, event->message);
}

static void print_status(void) {
    struct raft_group_info group = {.size = sizeof group};
    struct raft_server_info server = {.size = sizeof server};
    int32_t status = raft_group_status(node.group, &group, NULL);
    if (status == RAFT_OK) status = raft_server_status(node.server, &server, NULL);
    if (status != RAFT_OK) {
        answer("{\"reply\": \"status\", \"error\": \"%s\"}", raft_enum_name(RAFT_ENUM_STATUS, status));
        return;
    }
    if (group.stopped || server.stopped) {
        fprintf(stderr, "stopped: %s %s\n", group.stopped_reason, server.stopped_reason);
        answer("{\"reply\": \"status\", \"error\": \"stopped; see the server log\"}");
        return;
    }

    pthread_mutex_lock(&node.state_lock);
    struct state state = node.state;
    pthread_mutex_unlock(&node.state_lock);
    answer("{\"reply\": \"status\", \"role\": \"%s\", \"term\": %" PRIu64 ", \"leader\": %" PRIu64
           ", \"last\": %" PRIu64 ", \"durable\": %" PRIu64 ", \"commit\": %" PRIu64 ", \"applied\": %" PRIu64
           ", \"snapshot\": %" PRIu64 ", \"commands\": %" PRIu64 ", \"checksum\": \"%016" PRIx64
           "\", \"disk\": \"%s\", \"log_writes\": %" PRIu64 ", \"log_bytes\": %" PRIu64 "}",
           raft_enum_name(RAFT_ENUM_ROLE, group.role), group.term, group.leader, group.last_index, group.durable_index,
           group.commit_index, group.applied_index, group.snapshot_index, state.commands, state.checksum,
           server.disk == RAFT_DISK_DIRECT ? "direct" : "buffered", server.log_writes, server.log_bytes);
}

static void end_load(void) {
    struct load *load = &node.load;
    const char *reply = LOAD_NAMES[load->kind];
    double seconds = (double)(load->last_ns - load->first_ns) / 1e9;
    if (load->failed != RAFT_OK) {
        answer("{\"reply\": \"%s\", \"error\": \"%s\"}", reply, raft_enum_name(RAFT_ENUM_STATUS, load->failed));
    } else if (load->measured == 0) {
        answer("{\"reply\": \"%s\", \"error\": \"no request completed during the run\"}", reply);
    } else {
        answer("{\"reply\": \"%s\", \"commands\": %" PRIu64 ", \"commands_per_s\": %.0f, \"p50_us\": %.1f, "
               "\"p90_us\": %.1f, \"p99_us\": %.1f}",
               reply, load->measured, (double)load->measured / seconds, percentile_us(&load->latencies, 0.5),
               percentile_us(&load->latencies, 0.9), percentile_us(&load->latencies, 0.99));
    }

    free(load->data);
    free(load->since_ns);
    free(load->proposals);
    node.loading = false;
}

static void begin_load(enum load_kind kind, size_t outstanding, size_t bytes, uint64_t limit, uint64_t duration_ns) {
    struct load *load = &node.load;
    *load = (struct load){.kind = kind, .outstanding = outstanding, .bytes = bytes, .limit = limit};
    load->data = allocate(outstanding, bytes);
    memset(load->data, 0x5a, outstanding * bytes);
    load->since_ns = allocate(outstanding, sizeof *load->since_ns);
    load->proposals = allocate(outstanding, sizeof *load->proposals);
    for (size_t i = 0; i < outstanding; i++) load->proposals[i].tag = i;

    load->begin_ns = now_ns() + (is_timed(load) ? WARM_UP_NS : 0);
    load->end_ns = is_timed(load) ? load->begin_ns + duration_ns : UINT64_MAX;
    node.loading = true;
    atomic_store_explicit(&node.load_ended, false, memory_order_relaxed);

    size_t first = limit < outstanding ? (size_t)limit : outstanding;
    int32_t status = propose_batch(load, first);
    if (status != RAFT_OK) {
        load->failed = status;
        /* If no request was accepted, there will be no completion to finish the run. */
        if (load->in_flight == 0) end_load();
    }
}

/* Whether a retry may succeed. */
static bool is_transient(int32_t status) {
    return status == RAFT_ERR_NOT_LEADER || status == RAFT_ERR_BOOTSTRAPPING || status == RAFT_ERR_OVERLOADED;
}

static void propose_probe(void) {
    static const uint8_t data[16] = "probe";
    struct probe *probe = &node.probe;
    probe->tag++;
    struct raft_proposal proposal = {.tag = PROBE_TAG | probe->tag, .data = data, .length = sizeof data};
    int32_t status = raft_group_propose_submit(node.group, &proposal, 1, sizeof(raft_proposal), -1, NULL);
    if (status == RAFT_OK) {
        probe->waiting = true;
    } else if (is_transient(status)) {
        probe->retry_at_ns = now_ns() + PROBE_RETRY_MS * 1000000u;
    } else {
        probe->active = false;
        answer("{\"reply\": \"probe\", \"error\": \"%s\"}", raft_enum_name(RAFT_ENUM_STATUS, status));
    }
}

/* Handles the completion of the probe's proposal. */
static void handle_probe_completion(void) {
    struct probe *probe = &node.probe;
    pthread_mutex_lock(&node.probe_lock);
    bool mine = node.probed.completed && node.probed.tag == (PROBE_TAG | probe->tag);
    bool applied = node.probed.applied;
    uint64_t at_ns = node.probed.at_ns, term = node.probed.term;
    node.probed.completed = false;
    pthread_mutex_unlock(&node.probe_lock);

    if (!mine || !probe->active) return;
    probe->waiting = false;
    if (applied && term > probe->above_term) {
        probe->active = false;
        answer("{\"reply\": \"probe\", \"at_ns\": %" PRIu64 ", \"term\": %" PRIu64 "}", at_ns, term);
    } else {
        probe->retry_at_ns = now_ns() + PROBE_RETRY_MS * 1000000u;
    }
}

/* Starts a load run if the line is a load request: a name followed by three numbers. */
static bool handle_load_request(const char *line) {
    char name[8];
    uint64_t first = 0, second = 0, third = 0;
    if (sscanf(line, "%7s %" SCNu64 " %" SCNu64 " %" SCNu64, name, &first, &second, &third) != 4) return false;

    for (enum load_kind kind = 0; kind < LOAD_KINDS; kind++) {
        if (strcmp(name, LOAD_NAMES[kind]) != 0) continue;
        if (node.loading || first == 0 || second == 0 || third == 0) {
            answer("{\"reply\": \"%s\", \"error\": \"a load is in progress, or an argument is 0\"}", name);
        } else if (kind == COUNTED) {
            begin_load(kind, third, second, first, 0);
        } else {
            begin_load(kind, first, second, UINT64_MAX, third * 1000000u);
        }
        return true;
    }
    return false;
}

static void handle_request(const char *line) {
    uint64_t first = 0;
    if (handle_load_request(line)) return;
    if (strcmp(line, "status") == 0) {
        print_status();
    } else if (sscanf(line, "probe %" SCNu64, &first) == 1) {
        node.probe.active = true;
        node.probe.above_term = first;
        propose_probe();
    } else if (strcmp(line, "cancel") == 0) {
        if (node.probe.active) answer("{\"reply\": \"probe\"}");
        node.probe.active = false;
        node.probe.waiting = false;
    } else {
        answer("{\"reply\": \"?\", \"error\": \"no such command\"}");
    }
}

static volatile sig_atomic_t terminated;

static void on_terminate(int number) {
    (void)number;
    terminated = 1;
}

static void serve_requests(const sigset_t *while_waiting) {
    char line[MAX_LINE];
    size_t have = 0;
    while (!terminated) {
        struct timespec pause = {0, 0};
        bool again = node.probe.active && !node.probe.waiting;
        if (again) {
            uint64_t now = now_ns();
            if (now >= node.probe.retry_at_ns) {
                propose_probe();
                continue;
            }
            pause.tv_nsec = (long)(node.probe.retry_at_ns - now);
        }

        struct pollfd waiting[2] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = node.wake, .events = POLLIN}};
        int ready = ppoll(waiting, 2, again ? &pause : NULL, while_waiting);
        if (ready < 0 && errno != EINTR) exit(1);
        if (ready <= 0) continue;

        if (waiting[1].revents != 0) {
            uint64_t count;
            if (read(node.wake, &count, sizeof count) != (ssize_t)sizeof count) exit(1);
            if (node.loading && atomic_load_explicit(&node.load_ended, memory_order_acquire)) end_load();
            handle_probe_completion();
        }

        if (waiting[0].revents != 0) {
            ssize_t got = read(STDIN_FILENO, line + have, sizeof line - have - 1);
            if (got <= 0) return;
            have += (size_t)got;
            for (char *end; (end = memchr(line, '\n', have)) != NULL;) {
                *end = 0;
                handle_request(line);
                size_t used = (size_t)(end - line) + 1;
                have -= used;
                memmove(line, line + used, have);
            }
            if (have == sizeof line - 1) {
                fprintf(stderr, "bench-node: a command is too long\n");
                return;
            }
        }
    }
}

int main(int argc, char **argv) {
    node.wake = eventfd(0, EFD_CLOEXEC);
    if (node.wake < 0) return 1;

    /* SIGTERM is blocked except while the main thread waits, and the library's threads never receive it. */
    sigset_t blocked, while_waiting;
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &blocked, &while_waiting);
    sigdelset(&while_waiting, SIGTERM);
    struct sigaction action = {.sa_handler = on_terminate};
    sigaction(SIGTERM, &action, NULL);

    struct host host;
    open_host(&host, argc, argv);
    node.server = host.server;
    struct raft_state_machine machine = {RAFT_STATE_MACHINE_INIT,
                                         .apply = apply,
                                         .snapshot_begin = snapshot_begin,
                                         .snapshot_write = snapshot_write,
                                         .snapshot_release = snapshot_release,
                                         .restore = restore,
                                         .completed = completed,
                                         .event = on_event};
    const char *evaluate_us = getenv("BENCH_EVALUATE_US");
    if (evaluate_us != NULL) {
        machine.evaluate = evaluate;
        node.evaluate_ns = strtoull(evaluate_us, NULL, 10) * 1000;
    }
    node.group = start_group(&host, GROUP, &machine);

    serve_requests(&while_waiting);
    struct raft_error *error = NULL;
    must(raft_server_free(node.server, &error), &error, "closing the server");
    return 0;
}
