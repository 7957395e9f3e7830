// Calls the C API from many threads in random order, while groups stop and servers and clients close.
//
//   stress [SECONDS [SEED]]
//
// Three servers run in this process. Each time one opens, it chooses between library threads, host dispatch and poll
// mode. With an odd seed, the state machines evaluate commands. The test checks that every accepted request completes
// exactly once, that every state machine is destroyed, and that the replicas agree. Its main purpose is to give the
// sanitizers something to find (tests/sanitizers), so the threads share data only through the library and through
// relaxed atomics, which do not order anything.
#include <random>
#include <thread>

#include <raft/unstable/bindings.h>
#include <raft/evaluate.h>

#include "support.hpp"

using namespace std::chrono_literals;

constexpr auto relaxed = std::memory_order_relaxed;
constexpr std::uint64_t SERVERS = 3, CALLERS = 6;
// Only the first group can run in poll mode, because the second has file-based snapshots.
constexpr std::uint64_t PLAIN_GROUP = 1, FILE_GROUP = 2, COORDINATION_GROUP = 3;

static std::uint64_t seed;
static std::atomic<bool> is_over;

static std::uint64_t below(std::uint64_t bound) {
    static std::atomic<std::uint64_t> threads;
    thread_local std::mt19937_64 generator(seed * 1'000'003 + threads.fetch_add(1, relaxed));
    return generator() % bound;
}

static bool one_in(std::uint64_t count) {
    return below(count) == 0;
}

static void pause_for_up_to(std::uint64_t milliseconds) {
    std::this_thread::sleep_for(std::chrono::microseconds(below(milliseconds * 1000)));
}

/// Any call may fail, because its handle can be closed at any moment, but never with an internal error.
static bool succeeded(std::int32_t status) {
    CHECK(status != RAFT_ERR_INTERNAL && status != RAFT_ERR_ARGUMENT && status != RAFT_ERR_STRUCT_SIZE);
    return status == RAFT_OK;
}

// ---- Asynchronous requests, whose tags are indexes into `requests`

struct request {
    /// Written before the submission and read by the completion, so the library must order the two.
    bool is_submitted;
    std::atomic<bool> is_accepted;
    /// In poll mode, an answer serves as the completion, unless it races with the closing of the server.
    std::atomic<bool> is_answered;
    std::atomic<bool> is_completed;
};

static std::vector<request> requests(4'000'000);
static std::atomic<std::uint64_t> request_count;

/// Calls `send(tag)`, which returns the status of a `_submit` function.
template <class Send>
static void submit(Send send) {
    const std::uint64_t tag = request_count.fetch_add(1, relaxed);
    if (tag >= requests.size()) return;
    requests[tag].is_submitted = true;
    requests[tag].is_accepted.store(succeeded(send(tag)), relaxed);
}

static void complete(std::uint64_t tag, std::int32_t status, const std::uint8_t *result, std::size_t length) {
    succeeded(status);
    CHECK(requests.at(tag).is_submitted && !requests[tag].is_completed.exchange(true, relaxed));
    const std::string copy(result, result + length);
    CHECK(status == RAFT_OK || !copy.empty());
}

static void completed(void *, const raft_completion *completions, std::size_t count) {
    for (const raft_completion *each = completions; each < completions + count; each++) {
        complete(each->tag, each->status, each->result, each->result_length);
    }
}

// ---- The state machine, which has no locks

enum mode { THREADED, HOST, POLLED, MODES };

static std::atomic<std::uint64_t> commands_applied[MODES];
static std::atomic<std::int64_t> live_machines;

/// The hash of each group's state after each revision, or 0 if no replica has reported it.
static std::vector<std::atomic<std::uint64_t>> hashes(2'000'000);

struct machine {
    std::uint64_t group = 0;
    mode runs_in = THREADED;
    std::uint64_t hash = 1;
    std::uint64_t callbacks = 0;

    void apply(std::uint64_t revision, const std::uint8_t *data, std::size_t length) {
        for (std::size_t i = 0; i < length; i++) hash = (hash * 31 + data[i]) | 1;
        commands_applied[runs_in].fetch_add(1, relaxed);

        const std::uint64_t index = 2 * revision + group;
        if (group > FILE_GROUP || index >= hashes.size()) return;
        const std::uint64_t earlier = hashes[index].exchange(hash, relaxed);
        CHECK(earlier == 0 || earlier == hash);
    }
};

static machine &enter(void *user) {
    machine &entered = *static_cast<machine *>(user);
    entered.callbacks++;
    return entered;
}

struct snapshot {
    std::uint64_t hash;
    /// Empty unless the snapshot is file-based.
    std::string path;
};

static void add_snapshot_callbacks(raft_state_machine &table) {
    table.snapshot_begin = [](void *user, void **out) {
        static std::atomic<std::uint64_t> files;
        const machine &state = enter(user);
        const std::string path = "file-" + std::to_string(files.fetch_add(1, relaxed));
        *out = new snapshot{state.hash, state.group == FILE_GROUP ? path : ""};
        return 0;
    };
    table.snapshot_write = [](void *, void *begun, std::uint8_t *buffer, std::size_t, std::size_t *length, bool *done) {
        *done = one_in(2);
        *length = *done ? sizeof(std::uint64_t) : 0;
        std::memcpy(buffer, &static_cast<snapshot *>(begun)->hash, *length);
        return 0;
    };
    table.snapshot_files = [](void *, void *begun, raft_snapshot_files *files) {
        const std::string &path = static_cast<snapshot *>(begun)->path;
        if (path.empty()) return 0;
        std::FILE *file = std::fopen(path.c_str(), "w");
        CHECK(file != nullptr && std::fputs(path.c_str(), file) >= 0 && std::fclose(file) == 0);
        return raft_snapshot_files_add(files, "file", path.c_str());
    };
    table.snapshot_release = [](void *, void *begun) {
        const std::unique_ptr<snapshot> released(static_cast<snapshot *>(begun));
        std::remove(released->path.c_str());
    };
    table.restore = [](void *user, raft_snapshot_reader *reader) {
        const char *directory = nullptr;
        std::size_t length = 0;
        if (raft_snapshot_reader_directory(reader, &directory) != RAFT_OK) return 1;
        return raft_snapshot_reader_read(reader, &enter(user).hash, sizeof(std::uint64_t), &length);
    };
}

static bool evaluates() {
    return seed % 2 == 1;
}

static std::int32_t evaluate(void *user, const raft_command *commands, std::size_t count, raft_apply_results *results) {
    std::uint64_t effect = enter(user).hash;
    for (std::size_t i = 0; i < count; i++) {
        const std::string_view client = commands[i].client == nullptr ? "" : commands[i].client;
        effect += below(1000) + client.size() + (commands[i].length > 0 ? commands[i].data[commands[i].length - 1] : 0);
        if (one_in(1000)) return raft_fail("a random failure");
        raft_apply_results_set_effect(results, i, &effect, one_in(10) ? 0 : sizeof effect);
        raft_apply_results_set(results, i, &effect, sizeof effect);
    }
    return 0;
}

static raft_state_machine new_machine(std::uint64_t group, mode runs_in) {
    raft_state_machine table{};
    table.size = sizeof table;
    table.command_stride = sizeof(raft_command);
    table.completion_stride = sizeof(raft_completion);
    table.user = new machine{group, runs_in};
    live_machines.fetch_add(1, relaxed);

    table.destroy = [](void *user) {
        delete static_cast<machine *>(user);
        live_machines.fetch_sub(1, relaxed);
    };
    table.apply = [](void *user, const raft_command *commands, std::size_t count, raft_apply_results *results) {
        machine &state = enter(user);
        for (std::size_t i = 0; i < count; i++) {
            state.apply(commands[i].revision, commands[i].data, commands[i].length);
            raft_apply_results_set(results, i, &state.hash, sizeof state.hash);
        }
        raft_apply_results_wake(results, "", 0);
        return count;
    };
    table.query = [](void *user, const raft_query *query, raft_reply *reply) {
        if (query->may_wait && one_in(2)) return raft_reply_wait(reply, "", 0);
        return raft_reply_set(reply, &enter(user).hash, sizeof(std::uint64_t));
    };
    table.validate = [](void *user, const raft_command *, std::size_t, raft_apply_results *) { enter(user); };
    table.event = [](void *user, const raft_event *event) { enter(user).callbacks += std::strlen(event->message); };
    table.completed = [](void *user, const raft_completion *completions, std::size_t count) {
        completed(&enter(user), completions, count);
    };
    table.digest = [](void *user, std::uint8_t *digest) {
        std::memcpy(digest, &enter(user).hash, sizeof(std::uint64_t));
        return 0;
    };
    if (evaluates()) table.evaluate = evaluate;
    add_snapshot_callbacks(table);
    return table;
}

/// The state of a group in poll mode.
struct polled_machine {
    machine state;
    std::atomic<bool> has_ended{true};
};

static void execute(const raft_work *work, polled_machine &polled) {
    raft_work_answer answer{};
    answer.size = sizeof answer;
    raft_snapshot_writer *writer = work->writer;
    std::uint64_t hash = 0;
    std::size_t length = 0;
    std::vector<raft_work_result> effects;

    for (const raft_work_item *item = work->items; item < work->items + work->item_count; item++) {
        if (work->kind == RAFT_WORK_COMPLETIONS) {
            complete(item->tag, item->status, work->data + item->offset, item->length);
        } else if (work->kind == RAFT_WORK_APPLY) {
            polled.state.apply(item->revision, work->data + item->offset, item->length);
            if (item->outcome == RAFT_OUTCOME_APPLIED) requests.at(item->tag).is_answered.store(true, relaxed);
            answer.result_count++;
        }
    }

    if (work->kind == RAFT_WORK_QUERY || work->kind == RAFT_WORK_DIGEST || work->kind == RAFT_WORK_SNAPSHOT) {
        hash = polled.state.hash;
        answer.data = reinterpret_cast<const std::uint8_t *>(&hash);
        answer.length = sizeof hash;
    } else if (work->kind == RAFT_WORK_RESTORE) {
        succeeded(raft_work_read(work, reinterpret_cast<std::uint8_t *>(&polled.state.hash), 8, &length, nullptr));
    } else if (work->kind == RAFT_WORK_END) {
        polled.has_ended = true;
    } else if (work->kind == RAFT_WORK_EVALUATE) {
        hash = polled.state.hash + below(1000);
        effects.assign(work->item_count, raft_work_result{0, sizeof hash, 0, 0});
        answer.data = reinterpret_cast<const std::uint8_t *>(&hash);
        answer.length = sizeof hash;
        answer.results = answer.effects = effects.data();
        answer.result_count = answer.effect_count = effects.size();
        answer.result_stride = sizeof(raft_work_result);
    }
    CHECK(raft_work_done(work, &answer, nullptr) == RAFT_OK);

    if (writer != nullptr) {
        succeeded(raft_snapshot_writer_write(writer, answer.data, answer.length, nullptr));
        succeeded(raft_snapshot_writer_end(writer, nullptr, nullptr));
    }
}

// ---- The handles that the callers use. They may be closed or released.

template <class Object>
struct shared_handle {
    Object *get() const { return handle.load(relaxed); }
    Object *replace(Object *next) { return handle.exchange(next, relaxed); }

    std::atomic<Object *> handle{nullptr};
};

struct handles {
    shared_handle<raft_server> server;
    /// Index 0 is a short-lived group that only this server is a member of.
    shared_handle<raft_group> groups[FILE_GROUP + 1];
    shared_handle<raft_session> sessions[FILE_GROUP + 1];
    shared_handle<raft_client> client;
    shared_handle<raft_kv> local_kv, remote_kv;
};

static handles all_handles[SERVERS + 1];

// ---- Opening and closing servers

/// One run of a server, from opening it to releasing it.
class server_run {
public:
    explicit server_run(std::uint64_t server_id) : id(server_id), shared(all_handles[id]), is_host(one_in(3)) {
        open();
        for (std::thread &thread : threads) thread = std::thread([this] { is_host ? dispatch() : poll(); });

        raft_kv *kv = nullptr;
        const raft_group_options options = options_for(COORDINATION_GROUP);
        succeeded(raft_server_start_coordination(server, &options, nullptr, 0, &kv, nullptr));
        raft_kv_free(shared.local_kv.replace(kv));
    }

    ~server_run() {
        CHECK(raft_server_close(server, nullptr) == RAFT_OK);
        // Releasing the server would discard the completions that have not been polled yet.
        if (is_host) CHECK(raft_server_free(server, nullptr) == RAFT_OK);
        for (std::thread &thread : threads) thread.join();
        if (!is_host) CHECK(raft_server_free(server, nullptr) == RAFT_OK);
    }

    /// Starts the groups that are not running.
    void start_groups() {
        static std::atomic<std::uint64_t> next_group{100};
        for (std::uint64_t index = 0; index <= FILE_GROUP; index++) {
            raft_group_info info{};
            info.size = sizeof info;
            if (raft_group_status(groups[index], &info, nullptr) == RAFT_OK && !info.stopped) continue;
            if (index == PLAIN_GROUP && !polled.has_ended) continue;

            if (raft_group *group = start(index == 0 ? next_group.fetch_add(1, relaxed) : index)) {
                groups[index] = group;
                raft_group_free(shared.groups[index].replace(group));
            }
        }
    }

private:
    void open() {
        raft_config *config = nullptr;
        const std::string directory = "server-" + std::to_string(id);
        CHECK(raft_config_new("test", id, directory.c_str(), addresses[id].c_str(), &config, nullptr) == RAFT_OK);

        raft::setting_list settings = options_of(id, {{"client_listen", address_of(10 + id)}}).settings;
        settings.insert(settings.end(), {{"dispatch", is_host ? "host" : "threaded"}, {"election_timeout_ms", "300"}});
        settings.push_back({"snapshot_log_bytes", "200000"});
        for (const auto &[key, value] : settings) {
            CHECK(raft_config_set(config, key.c_str(), value.c_str(), nullptr) == RAFT_OK);
        }

        const auto log = [](void *, std::uint32_t, std::uint64_t, const char *message) {
            if (std::strstr(message, "panic") == nullptr && std::strstr(message, "internal error") == nullptr) return;
            std::fprintf(stderr, "%s\n", message);
            std::abort();
        };
        CHECK(raft_config_set_log(config, RAFT_LOG_INFO, log, nullptr, nullptr) == RAFT_OK);

        raft_error *error = nullptr;
        if (raft_server_open(config, &server, &error) != RAFT_OK)
            std::fprintf(stderr, "%s\n", raft_error_message(error));
        CHECK(error == nullptr);
        raft_config_free(config);
        shared.server.replace(server);
    }

    raft_group_options options_for(std::uint64_t group) {
        for (std::uint64_t member = 1; member <= SERVERS; member++) {
            members[member].id = member;
            members[member].address = addresses[member].c_str();
        }

        raft_group_options options = raft::detail::starting(group, RAFT_START_BOOTSTRAP);
        options.members = &members[group > COORDINATION_GROUP ? id : 1];
        options.member_count = group > COORDINATION_GROUP ? 1 : SERVERS;
        return options;
    }

    raft_group *start(std::uint64_t group) {
        const raft_group_options options = options_for(group);
        raft_group *started = nullptr;
        if (group == PLAIN_GROUP && !is_host && one_in(2)) {
            polled.state = machine{group, POLLED};
            polled.has_ended = false;
            const auto call = evaluates() ? raft_server_start_polled_evaluating_group : raft_server_start_polled_group;
            if (!succeeded(call(server, &options, nullptr, 0, 0, &started, nullptr))) polled.has_ended = true;
        } else {
            const raft_state_machine table = new_machine(group, is_host ? HOST : THREADED);
            succeeded(raft_server_start_group(server, &options, &table, &started, nullptr));
        }
        return started;
    }

    void dispatch() {
        while (succeeded(raft_server_dispatch(server, below(20), one_in(2) ? 1 : -1, -1, nullptr, nullptr))) {
        }
    }

    void poll() {
        const raft_work *work = nullptr;
        while (succeeded(raft_server_poll(server, sizeof(raft_work_item), -1, &work, nullptr))) {
            if (work != nullptr) execute(work, polled);
        }
    }

    const std::string addresses[SERVERS + 1] = {"", address_of(1), address_of(2), address_of(3)};
    const std::uint64_t id;
    handles &shared;
    const bool is_host;
    raft_member members[SERVERS + 1] = {};
    raft_server *server = nullptr;
    raft_group *groups[FILE_GROUP + 1] = {};
    polled_machine polled;
    std::thread threads[2];
};

static void operate_server(std::uint64_t id) {
    while (!is_over.load(relaxed)) {
        server_run run(id);
        do {
            run.start_groups();
            pause_for_up_to(40);
        } while (!is_over.load(relaxed) && !one_in(100) &&
                 raft_server_set(all_handles[id].server.get(), nullptr, 0, nullptr) != RAFT_ERR_CLOSED);
    }
}

// ---- Opening and closing clients

static void operate_clients(std::uint64_t id) {
    const std::string address = address_of(10 + id);
    handles &shared = all_handles[id];
    while (!is_over.load(relaxed)) {
        raft_client *client = nullptr;
        raft_kv *kv = nullptr;
        const raft_setting group{"group", one_in(2) ? "1" : "2"}, coordination{"group", "3"};
        CHECK(raft_client_connect("test", address.c_str(), &group, 1, &client, nullptr) == RAFT_OK);
        CHECK(raft_kv_connect("test", address.c_str(), &coordination, 1, &kv, nullptr) == RAFT_OK);
        shared.client.replace(client);
        shared.remote_kv.replace(kv);

        const auto dispatch = [client] {
            while (succeeded(raft_client_dispatch(client, completed, nullptr, sizeof(raft_completion), -1, nullptr))) {
            }
        };
        std::thread first(dispatch), second(dispatch);
        pause_for_up_to(1000);

        raft_kv_free(kv);
        raft_client_close(client);
        first.join();
        second.join();
        raft_client_free(client);
    }
}

// ---- Random calls

/// The handles and arguments for one random call.
struct call {
    handles &shared = all_handles[1 + below(SERVERS)];
    std::uint64_t index = below(FILE_GROUP + 1);
    raft_server *server = shared.server.get();
    raft_group *group = shared.groups[index].get();
    raft_session *session = shared.sessions[index].get();
    raft_client *client = shared.client.get();
    raft_kv *kv = one_in(2) ? shared.local_kv.get() : shared.remote_kv.get();

    /// Only asynchronous requests may wait forever, because the callers must stay busy.
    std::int64_t timeout = static_cast<std::int64_t>(below(one_in(4) ? 2 : 40));
    std::int64_t long_timeout = one_in(3) ? -1 : 20 * timeout;
    std::string data = std::string(below(one_in(50) ? 20'000 : 20), static_cast<char>('a' + below(26)));
    std::uint32_t consistency = static_cast<std::uint32_t>(1 + below(4)) | (one_in(4) ? RAFT_READ_WAIT : 0);

    const std::uint8_t *bytes() const { return reinterpret_cast<const std::uint8_t *>(data.data()); }

    template <class Function, class Handle, class Request>
    void submit_one(Function function, Handle *handle, Request one) const {
        one.data = bytes();
        one.length = data.size();
        submit([&](std::uint64_t tag) {
            one.tag = tag;
            return function(handle, &one, 1, sizeof one, long_timeout, nullptr);
        });
    }

    raft_read read(std::uint32_t kind) const { return raft::detail::native(raft::consistency{kind}, {}); }

    void request_without_blocking() const {
        switch (below(7)) {
        case 0: return submit_one(raft_group_propose_submit, group, raft_proposal{});
        case 1: return submit_one(raft_session_propose_submit, session, raft_proposal{});
        case 2: return submit_one(raft_client_propose_submit, client, raft_proposal{});
        case 3: return submit_one(raft_group_query_submit, group, read(consistency));
        case 4: return submit_one(raft_client_query_submit, client, read(consistency));
        case 5: return raft_client_cancel(client, request_count.load(relaxed) - below(20));
        default:
            raft_session *opened = nullptr;
            if (one_in(4) && succeeded(raft_session_new(group, &opened, nullptr))) {
                raft_session_free(shared.sessions[index].replace(opened));
            }
        }
    }

    std::int32_t request_and_block(raft_result **out, raft_error **error) const {
        switch (below(8)) {
        case 0: return raft_group_propose(group, bytes(), data.size(), timeout, out, error);
        case 1: return raft_session_propose(session, bytes(), data.size(), timeout, out, error);
        case 2: return raft_client_propose(client, bytes(), data.size(), timeout, out, error);
        case 3: return raft_group_query(group, consistency, 0, bytes(), data.size(), timeout, out, error);
        case 4: return raft_client_query(client, consistency, 0, bytes(), data.size(), timeout, out, error);
        case 5: return raft_group_read_barrier(group, RAFT_READ_LINEARIZABLE, 0, timeout, nullptr, error);
        case 6: return raft_group_wait_for_leader(group, timeout, nullptr, error);
        default: return raft_server_metrics(server, out, error);
        }
    }

    void inspect() const {
        raft_metrics metrics{};
        metrics.size = sizeof metrics;
        succeeded(raft_group_metrics(group, &metrics, nullptr));
        raft_server_info info{};
        info.size = sizeof info;
        succeeded(raft_server_status(server, &info, nullptr));

        raft_members *members = nullptr;
        succeeded(raft_group_members(group, &members, nullptr));
        raft_members_free(members);

        const auto each = [](void *, std::uint64_t, const raft_event *event) { CHECK(*event->message != '\0'); };
        if (one_in(10)) succeeded(raft_group_events(group, each, nullptr, nullptr));
        raft_client_lineage(client);
    }

    void coordinate() const {
        raft_kv_response *response = nullptr;
        std::uint64_t token = 0;
        if (one_in(2)) {
            const raft_op put{RAFT_OP_PUT, 0, "key", bytes(), data.size(), 0, 0, nullptr, 0};
            succeeded(raft_kv_txn(kv, &put, 1, sizeof put, timeout, &response, nullptr));
        } else if (one_in(2)) {
            succeeded(raft_kv_watch(kv, "key", below(100), 0, timeout, &response, nullptr));
        } else if (succeeded(raft_lock_acquire(kv, "lock", "", 0, 1000, 0, timeout, &token, nullptr))) {
            raft_lease_wait_lost(kv, token, 1);
            succeeded(raft_lease_release(kv, token, timeout, nullptr));
        }
        raft_kv_response_free(response);
    }

    void administer() const {
        raft_member_change change{};
        change.kind = RAFT_CHANGE_SET_METADATA;
        change.id = 1 + below(SERVERS);
        change.metadata = bytes();
        change.metadata_length = data.size() % 100;
        const raft_setting setting{"log_level", one_in(2) ? "info" : "warning"};
        const std::string backup = "backup-" + std::to_string(below(1'000'000));

        switch (below(7)) {
        case 0: return submit([&](auto tag) { return raft_group_snapshot_submit(group, tag, long_timeout, nullptr); });
        case 1: return submit([&](auto tag) { return raft_group_check_consistency_submit(group, tag, 500, nullptr); });
        case 2: succeeded(raft_group_transfer_leadership(group, 0, timeout, nullptr)); break;
        case 3: succeeded(raft_group_cancel_transfer(group, timeout, nullptr)); break;
        case 4:
            succeeded(raft_group_change_members(group, &change, 1, sizeof change, timeout, nullptr, nullptr));
            break;
        case 5: succeeded(raft_server_set(server, &setting, 1, nullptr)); break;
        default: succeeded(raft_group_backup(group, backup.c_str(), timeout, nullptr)); std::remove(backup.c_str());
        }
    }

    void disrupt() const {
        switch (below(8)) {
        case 0: succeeded(raft_server_close(server, nullptr)); break;
        case 1: return raft_client_close(client);
        case 2: return raft_kv_free(shared.remote_kv.get());
        case 3: succeeded(raft_group_stop(group, timeout, nullptr)); break;
        case 4: return submit([&](auto tag) { return raft_group_stop_submit(group, tag, long_timeout, nullptr); });
        default: succeeded(raft_group_delete(shared.groups[0].get(), timeout, nullptr));
        }
    }
};

static void call_randomly() {
    while (!is_over.load(relaxed)) {
        const call next;
        const std::uint64_t choice = below(1000);
        if (choice < 650) {
            next.request_without_blocking();
        } else if (choice < 800) {
            raft_result *result = nullptr;
            raft_error *error = nullptr;
            CHECK(succeeded(next.request_and_block(&result, &error)) == (error == nullptr));
            raft_result_free(result);
            raft_error_free(error);
        } else if (choice < 900) {
            next.inspect();
        } else if (choice < 950) {
            next.coordinate();
        } else if (choice < 997) {
            next.administer();
        } else {
            next.disrupt();
        }
    }
}

static bool has_applied_in_every_mode() {
    return commands_applied[THREADED].load(relaxed) && commands_applied[HOST].load(relaxed) &&
           commands_applied[POLLED].load(relaxed);
}

int main(int argc, char **argv) {
    const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(argc > 1 ? std::stoi(argv[1]) : 3);
    seed = argc > 2 ? std::stoull(argv[2]) : 1;

    std::vector<std::thread> threads;
    for (std::uint64_t id = 1; id <= SERVERS; id++) {
        threads.emplace_back(operate_server, id);
        threads.emplace_back(operate_clients, id);
    }
    for (std::uint64_t i = 0; i < CALLERS; i++) threads.emplace_back(call_randomly);

    while (std::chrono::steady_clock::now() < end || !has_applied_in_every_mode()) std::this_thread::sleep_for(50ms);
    is_over = true;
    for (std::thread &thread : threads) thread.join();
    for (handles &shared : all_handles) raft_kv_free(shared.local_kv.get());

    CHECK(live_machines == 0);
    std::size_t accepted = 0;
    for (std::size_t tag = 0; tag < request_count && tag < requests.size(); tag++) {
        CHECK(requests[tag].is_accepted == (requests[tag].is_completed || requests[tag].is_answered));
        accepted += requests[tag].is_accepted;
    }
    std::printf("%zu requests completed; commands applied: %zu threaded, %zu host, %zu polled\n", accepted,
                std::size_t{commands_applied[THREADED]}, std::size_t{commands_applied[HOST]},
                std::size_t{commands_applied[POLLED]});
}
