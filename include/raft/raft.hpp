/*
 * raft.hpp: libraft for C++17 and later. This is a header-only wrapper around the C API, so link the same library.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 *
 * A COMPLETE PROGRAM: a replicated counter. Run one process per ID (1, 2 and 3); the group survives losing one.
 *
 *   #include <iostream>
 *   #include <thread>
 *   #include <raft/raft.hpp>
 *
 *   // The replicated state. Every server applies the same commands in the same order.
 *   class counter : public raft::state_machine {
 *       std::uint64_t total = 0;
 *
 *       raft::bytes apply(const raft::command &command) override {
 *           total += command.data.size();
 *           return std::to_string(total);
 *       }
 *
 *       raft::snapshot save() const override { return std::to_string(total); }
 *
 *       void restore(raft::snapshot_reader &reader) override {
 *           const std::string text(reader.read_to_end());
 *           total = std::stoull(text);
 *       }
 *   };
 *
 *   int main(int argc, char **argv) {
 *       const std::vector<raft::member> members = {
 *           {1, "127.0.0.1:7101"},
 *           {2, "127.0.0.1:7102"},
 *           {3, "127.0.0.1:7103"},
 *       };
 *       const std::size_t id = argc == 2 ? std::stoul(argv[1]) : 1;
 *       const raft::member &self = members.at(id - 1);
 *
 *       // The first run bootstraps the group, and later runs resume from the data directory.
 *       const std::string directory = "counter-" + std::to_string(self.id);
 *       auto server = raft::server::open({"example", self.id, directory, self.address});
 *       auto group = server.bootstrap_group(1, members, std::make_unique<counter>());
 *
 *       // Increment the counter once a second. The session applies each command exactly once.
 *       auto session = group.new_session();
 *       for (;;) {
 *           std::cout << session.propose("+").data << std::endl;
 *           std::this_thread::sleep_for(std::chrono::seconds(1));
 *       }
 *   }
 *
 * THE CLASSES
 *
 *   state_machine   Your replicated state (state_machine.hpp). Subclass it and implement `apply`, `save` and `restore`.
 *   server          A data directory, a listen address, and the groups that use them.
 *   group           A replicated log and its state machine. Use it to propose, query and change the membership.
 *   session         Proposes commands that are applied exactly once, even if servers fail.
 *   client          Accesses a group from an application that is not a member (client.hpp).
 *   kv              Keys, leases, elections and locks, without writing a state machine (coordination.hpp).
 *
 *   Use admin.hpp to inspect and recover data directories, evaluate.hpp to run commands only on the leader, and
 *   unstable/simulator.hpp to test a state machine.
 *
 *   Each method wraps the C function of the same name, except that `new_session` wraps raft_session_new. See raft.h and
 *   the other C headers for the full reference on outcomes, settings, threading and errors.
 *
 * BLOCKING CALLS, CALLBACKS AND FUTURES
 *
 *   group.propose("+")                    blocks until the request completes
 *   group.propose("+", 5s)                blocks for at most five seconds
 *   group.async_propose("+")              returns a std::future immediately
 *   group.async_propose("+", callback)    returns immediately, and later calls callback(raft::result<raft::answer>)
 *
 *   Every request has these forms. In the declarations, `last` stands for an optional timeout followed by an optional
 *   callback.
 *
 *   The callback is called exactly once, even if the server is closed. It runs like a state machine callback, on a
 *   thread that may change from one call to the next, so it must not block on a request or a future. It must not throw
 *   either, because an exception terminates the process, as it does in a std::thread. If a request cannot be
 *   submitted, the callback form of `async_` throws and does not call the callback.
 *
 * ERRORS
 *
 *   A function that fails throws a raft::error, which carries both an error code and an outcome: applied, not applied
 *   or unknown. Check the outcome before you retry, because the code alone does not determine it.
 *
 *   The state machine rejects a command by throwing raft::rejected from `apply`. A rejection is a normal result, and
 *   the call that proposed the command throws the same raft::rejected. Any other exception from `apply` stops the group
 *   on this server, and its message appears in the group's status. Exceptions never propagate through the library.
 *
 *   If exceptions are disabled (with -fno-exceptions, or by defining RAFT_NO_EXCEPTIONS in every source file), each
 *   function that would return a T instead returns a raft::result<T>, which holds the value or the error. The same
 *   applies to the functions that you override:
 *
 *       raft::result<raft::bytes> apply(const raft::command &command) override {
 *           if (total == 0) return raft::rejected(1, "the account is empty");
 *           return std::to_string(--total);
 *       }
 *
 *   In the declarations below, returned<T> stands for T, or for result<T> if exceptions are disabled.
 *
 * BYTES
 *
 *   Commands, results and snapshots are byte strings. You receive them as std::string_view or std::string, which may
 *   contain binary data. You can pass a C string, a std::string, a std::vector<std::uint8_t>, a
 *   std::span<const std::byte> or a similar container.
 */
#ifndef RAFT_RAFT_HPP
#define RAFT_RAFT_HPP

#include <optional>

#include <raft/detail/callbacks.hpp>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// Proposes commands that are applied exactly once, even if servers fail. A session is thread-safe and is meant to be
/// reused for many commands. Destroying it does not cancel pending commands.
class session {
public:
    session() = default;

    /// Proposes a command, retrying as needed. Blocks until it is applied, and returns the result of `apply`.
    returned<answer> propose(bytes_view command, milliseconds timeout = forever) {
        return detail::call<answer, raft_result *>(raft_session_propose, handle_.get(), command.data(), command.size(),
                                                   detail::limit(timeout));
    }

    /// Asynchronous version of propose(). Completes with a raft::answer. If the timeout expires first, the outcome may
    /// be unknown.
    template <class... Last>
    auto async_propose(proposal command, Last... last) {
        const auto send = detail::send_one(raft_session_propose_submit, handle_.get(), detail::native(command));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }
    template <class... Last>
    auto async_propose(bytes_view command, Last... last) {
        return async_propose(proposal(command, 0), std::move(last)...);
    }

private:
    friend class group;
    explicit session(raft_session *handle) : handle_(handle) {}

    std::unique_ptr<raft_session, detail::handle_deleter> handle_;
};

/// A handle to a replicated log and its state machine on this server. The group keeps running until it is stopped
/// or deleted or its server is closed, even if this object is destroyed. Once the server is closed, the methods fail
/// with errc::closed or errc::handle.
class group {
public:
    group() = default;

    // ---- Commands

    /// Creates a session, whose commands are applied exactly once.
    returned<session> new_session() {
        return detail::fetch<raft_session *>([](raft_session *made) { return session(made); }, raft_session_new, get());
    }

    /// Proposes a command, blocks until it is applied, and returns the result of `apply`. If the call fails with an
    /// unknown outcome, the command may have been applied, so a retry could apply it twice. Use a session to avoid
    /// this.
    returned<answer> propose(bytes_view command, milliseconds timeout = forever) {
        return detail::call<answer, raft_result *>(raft_group_propose, get(), command.data(), command.size(),
                                                   detail::limit(timeout));
    }

    /// Asynchronous version of propose(). Completes with a raft::answer. The request completes no later than its
    /// timeout, unless the command has already been passed to the state machine.
    template <class... Last>
    auto async_propose(proposal command, Last... last) {
        const auto send = detail::send_one(raft_group_propose_submit, get(), detail::native(command));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }
    template <class... Last>
    auto async_propose(bytes_view command, Last... last) {
        return async_propose(proposal(command, 0), std::move(last)...);
    }

    // ---- Reads

    /// Runs state_machine::query and blocks until it responds.
    returned<answer> query(bytes_view request, consistency freshness = linearizable, milliseconds timeout = forever) {
        return detail::call<answer, raft_result *>(raft_group_query, get(), freshness.kind, freshness.revision,
                                                   request.data(), request.size(), detail::limit(timeout));
    }

    /// Asynchronous version of query(). Completes with a raft::answer.
    template <class... Last>
    auto async_query(bytes_view request, consistency freshness = linearizable, Last... last) {
        const auto send = detail::send_one(raft_group_query_submit, get(), detail::native(freshness, request));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }
    template <class Callback, detail::if_callback<Callback, answer> = 0>
    auto async_query(bytes_view request, Callback callback) {
        return async_query(request, linearizable, std::move(callback));
    }

    /// Blocks until this server's state satisfies `freshness`. You can then read the state directly, under your own
    /// lock. Returns the group's revision, which can be higher than that of the last command passed to `apply`.
    returned<std::uint64_t> read_barrier(consistency freshness = linearizable, milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_read_barrier, get(), freshness.kind, freshness.revision,
                                           detail::limit(timeout));
    }

    /// Asynchronous version of read_barrier(). Completes with the revision.
    template <class... Last>
    auto async_read_barrier(consistency freshness = linearizable, Last... last) {
        const auto send = detail::send_one(raft_group_read_barrier_submit, get(), detail::native(freshness, {}));
        return detail::submit<std::uint64_t>(detail::as_revision, send, std::move(last)...);
    }
    template <class Callback, detail::if_callback<Callback, std::uint64_t> = 0>
    auto async_read_barrier(Callback callback) {
        return async_read_barrier(linearizable, std::move(callback));
    }

    // ---- Administration

    returned<group_status> status() const { return detail::status<raft_group_info>(raft_group_status, get()); }
    returned<std::vector<member>> members() const {
        return detail::call<std::vector<member>, raft_members *>(raft_group_members, get());
    }

    /// Returns this server's estimate of the group's current time. A state machine must not use it.
    returned<group_time> time() const {
        const auto convert = [](raft_time now) {
            return group_time{std::chrono::nanoseconds(now.log_time),
                              wall_time(std::chrono::nanoseconds(now.wall_time))};
        };
        return detail::fetch<raft_time>(convert, raft_group_time, get());
    }

    /// Returns a group setting, which all members share. See raft_group_setting in admin.h for the list.
    returned<std::string> setting(const std::string &key) const {
        return detail::fetch<raft_result *>(detail::take_text, raft_group_setting, get(), key.c_str());
    }

    /// Returns the group's metrics. See raft_metrics in admin.h for the fields.
    returned<raft_metrics> metrics() const { return detail::status<raft_metrics>(raft_group_metrics, get()); }

    /// Returns the last 1,000 events of the group and those of its server, oldest first. This works even after the
    /// group has stopped.
    returned<std::vector<past_event>> events() const {
        const auto each = [](void *user, std::uint64_t unix_ms, const raft_event *given) noexcept {
            const std::chrono::system_clock::time_point time{milliseconds(unix_ms)};
            static_cast<std::vector<past_event> *>(user)->push_back({from_c(*given), time});
        };

        std::vector<past_event> past;
        raft_error *error = nullptr;
        if (raft_group_events(get(), each, &past, &error) != RAFT_OK) {
            return detail::fail<std::vector<past_event>>(detail::take(error));
        }
        return past;
    }

    /// Blocks until this server knows the leader, and returns the leader's ID. You do not need to call this before
    /// making a request, because requests wait for a leader automatically.
    returned<std::uint64_t> wait_for_leader(milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_wait_for_leader, get(), detail::limit(timeout));
    }

    /// Takes a snapshot now, and returns the group's revision at that snapshot. The library also takes snapshots
    /// automatically.
    returned<std::uint64_t> snapshot(milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_snapshot, get(), detail::limit(timeout));
    }

    /// Asynchronous version of snapshot(). Completes with the revision.
    template <class... Last>
    auto async_snapshot(Last... last) {
        const auto send = detail::send_to_group(raft_group_snapshot_submit, get());
        return detail::submit<std::uint64_t>(detail::as_revision, send, std::move(last)...);
    }

    /// Writes a backup to a new file. It includes everything acknowledged before this call. See raft_group_backup.
    returned<void> backup(const std::string &path, milliseconds timeout = forever) {
        return detail::call<void>(raft_group_backup, get(), path.c_str(), detail::limit(timeout));
    }

    /// Stops the group on this server, and destroys its state machine. The server can start it again.
    returned<void> stop(milliseconds timeout = forever) {
        return detail::call<void>(raft_group_stop, get(), detail::limit(timeout));
    }
    template <class... Last>
    auto async_stop(Last... last) {
        return detail::submit<void>(detail::as_nothing, detail::send_to_group(raft_group_stop_submit, get()),
                                    std::move(last)...);
    }

    /// Permanently deletes the group on all of its members. See raft_group_delete.
    returned<void> delete_group(milliseconds timeout = forever) {
        return detail::call<void>(raft_group_delete, get(), detail::limit(timeout));
    }
    template <class... Last>
    auto async_delete_group(Last... last) {
        return detail::submit<void>(detail::as_nothing, detail::send_to_group(raft_group_delete_submit, get()),
                                    std::move(last)...);
    }

    // ---- Administration. Except for change_members, these calls must be made on the leader.

    /// Applies `changes` as a single membership change, so the voters change together or not at all. Returns the index
    /// of the entry that completed the change. The leader aborts the change shortly before the timeout if a new voter
    /// has not caught up.
    returned<std::uint64_t> change_members(const std::vector<change> &changes, milliseconds timeout = forever) {
        const std::vector<raft_member_change> native = detail::native(changes);
        return detail::call<std::uint64_t>(raft_group_change_members, get(), native.data(), native.size(),
                                           sizeof(raft_member_change), detail::limit(timeout));
    }

    /// Asynchronous version of change_members(). Completes with the index.
    template <class... Last>
    auto async_change_members(const std::vector<change> &changes, Last... last) {
        const std::vector<raft_member_change> native = detail::native(changes);
        const auto send = detail::send_to_group(raft_group_change_members_submit, get(), native.data(), native.size(),
                                                sizeof(raft_member_change));
        return detail::submit<std::uint64_t>(detail::as_index, send, std::move(last)...);
    }

    /// Cancels the membership change in progress. Returns the index of the entry that canceled it.
    returned<std::uint64_t> cancel_change(milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_cancel_change, get(), detail::limit(timeout));
    }

    /// Asynchronous version of cancel_change(). Completes with the index.
    template <class... Last>
    auto async_cancel_change(Last... last) {
        const auto send = detail::send_to_group(raft_group_cancel_change_submit, get());
        return detail::submit<std::uint64_t>(detail::as_index, send, std::move(last)...);
    }

    /// Transfers leadership to the voter `to`, or to the preferred voter if `to` is 0.
    returned<void> transfer_leadership(std::uint64_t to = 0, milliseconds timeout = forever) {
        return detail::call<void>(raft_group_transfer_leadership, get(), to, detail::limit(timeout));
    }
    template <class... Last>
    auto async_transfer_leadership(std::uint64_t to = 0, Last... last) {
        const auto send = detail::send_to_group(raft_group_transfer_leadership_submit, get(), to);
        return detail::submit<void>(detail::as_nothing, send, std::move(last)...);
    }

    /// Cancels the leadership transfer in progress.
    returned<void> cancel_transfer(milliseconds timeout = forever) {
        return detail::call<void>(raft_group_cancel_transfer, get(), detail::limit(timeout));
    }
    template <class... Last>
    auto async_cancel_transfer(Last... last) {
        const auto send = detail::send_to_group(raft_group_cancel_transfer_submit, get());
        return detail::submit<void>(detail::as_nothing, send, std::move(last)...);
    }

    /// Checks that all replicas have the same state by comparing their digests.
    returned<consistency_check> check_consistency(milliseconds timeout = forever) {
        return detail::call<consistency_check, raft_consistency_check *>(raft_group_check_consistency, get(),
                                                                         detail::limit(timeout));
    }

    /// Asynchronous version of check_consistency(). Completes with the consistency_check.
    template <class... Last>
    auto async_check_consistency(Last... last) {
        const auto latest = [handle = get()](const raft_completion &) -> result<consistency_check> {
            raft_consistency_check *check = nullptr;
            raft_error *error = nullptr;
            if (raft_group_last_consistency_check(handle, &check, &error) != RAFT_OK) return detail::take(error);
            return detail::take(check);
        };
        const auto send = detail::send_to_group(raft_group_check_consistency_submit, get());
        return detail::submit<consistency_check>(latest, send, std::move(last)...);
    }

    /// Returns the most recent consistency check known to this server.
    returned<consistency_check> last_consistency_check() const {
        return detail::call<consistency_check, raft_consistency_check *>(raft_group_last_consistency_check, get());
    }

private:
    friend class server;
    friend class kv;
    explicit group(raft_group *handle) : handle_(handle) {}
    static group of(raft_group *handle) { return group(handle); }
    raft_group *get() const { return handle_.get(); }

    std::unique_ptr<raft_group, detail::handle_deleter> handle_;
};

/// Options for server::open.
struct options {
    /// The cluster name, which must be the same on all servers.
    std::string cluster = {};
    /// This server's ID in the cluster, or 0 for a named server. Never reuse an ID with a different data directory.
    std::uint64_t id = 0;
    /// The directory in which the server stores its log and snapshots.
    std::string data_dir = {};
    /// The address that other servers connect to: "host:port".
    std::string listen = {};
    /// Settings to pass to raft_config_set, such as {{"secret_file", "/etc/shop/cluster.secret"}}.
    raft::setting_list settings = {};
    /// Receives each event's level, group (0 for server-wide events) and message. The function is called from library
    /// threads, possibly concurrently. It must return quickly, must not throw, and must not call into the library.
    std::function<void(raft::log_level level, std::uint64_t group, std::string_view message)> log = {};
    /// The minimum severity of the events passed to `log`.
    raft::log_level log_level = raft::log_level::warning;
};

/// A group, and its state on one server.
struct group_placement {
    std::uint64_t group = 0;
    raft::placement placement{};
};

/// A server in this process: a data directory, a listen address, and the groups that use them.
///
/// The destructor closes the server, which waits for any running callback, completes all pending requests, and destroys
/// the state machines. Do not destroy or close a server from a callback, or while holding a mutex that a callback
/// locks.
class server {
public:
    server() = default;

    /// Opens the data directory, recovers its contents, and starts listening.
    static returned<server> open(const options &options) {
        raft_config *config = nullptr;
        raft_error *error = nullptr;
        std::int32_t status = raft_config_new(options.cluster.c_str(), options.id, options.data_dir.c_str(),
                                              options.listen.c_str(), &config, &error);
        const detail::owned<raft_config> guard(config, raft_config_free);
        for (const auto &[key, value] : options.settings) {
            if (status == RAFT_OK) status = raft_config_set(config, key.c_str(), value.c_str(), &error);
        }

        server server;
        server.opened_.reset(new detail::open_server);
        if (options.log && status == RAFT_OK) {
            const auto forward_log = [](void *user, std::uint32_t level, std::uint64_t group,
                                        const char *message) noexcept {
                static_cast<detail::open_server *>(user)->log(static_cast<raft::log_level>(level), group, message);
            };
            server.opened_->log = options.log;
            const auto level = static_cast<std::uint32_t>(options.log_level);
            status = raft_config_set_log(config, level, forward_log, server.opened_.get(), &error);
        }

        if (status == RAFT_OK) status = raft_server_open(config, &server.opened_->handle, &error);
        if (status != RAFT_OK) return detail::fail<raft::server>(detail::take(error));
        return server;
    }

    /// Bootstraps a new group with these members, or resumes the group if it exists in the data directory. Use the same
    /// arguments on every start. If the server has the `name` and `initial_members` settings, list some of those
    /// members as `{0, name}`, or leave `members` empty for all of them.
    returned<group> bootstrap_group(std::uint64_t id, const std::vector<member> &members,
                                    std::unique_ptr<state_machine> machine, const raft::setting_list &settings = {}) {
        return start_new(detail::starting(id, RAFT_START_BOOTSTRAP), members, std::move(machine), settings);
    }

    /// Like bootstrap_group, but the current state of `machine` becomes the group's first snapshot. Its
    /// `applied_revision` must be RAFT_EXISTING_DATA. Exactly one initial member adopts. The others call
    /// bootstrap_group with the same members and settings, and must be empty.
    returned<group> adopt_group(std::uint64_t id, const std::vector<member> &members,
                                std::unique_ptr<state_machine> machine, const raft::setting_list &settings = {}) {
        return start_new(detail::starting(id, RAFT_START_ADOPT), members, std::move(machine), settings);
    }

    /// Like bootstrap_group, but the group `backup_group` in the file `backup_path` becomes the new group's first
    /// snapshot. Exactly one initial member restores. The others call bootstrap_group with the same members and
    /// settings. All state machines must be empty.
    returned<group> restore_group(std::uint64_t id, const std::vector<member> &members, const std::string &backup_path,
                                  std::uint64_t backup_group, std::unique_ptr<state_machine> machine,
                                  const raft::setting_list &settings = {}) {
        return start_new(detail::restoring(id, backup_path, backup_group), members, std::move(machine), settings);
    }

    /// Resumes a group that exists in the data directory, or joins one that has invited this server.
    returned<group> restart_group(std::uint64_t id, std::unique_ptr<state_machine> machine) {
        return start(detail::restarting(id), std::move(machine));
    }

    /// Joins an existing group. This server becomes a member once the leader adds it with group::change_members.
    /// `contacts` lists the addresses of some current members.
    returned<group> join_group(std::uint64_t id, const std::vector<std::string> &contacts,
                               std::unique_ptr<state_machine> machine) {
        const std::vector<const char *> native = detail::native(contacts);
        return start(detail::joining(id, native), std::move(machine));
    }

    /// Lists the groups that this server stores, runs, has been invited to, has discarded or knows to be deleted.
    returned<std::vector<group_placement>> placements() const {
        using list = std::vector<group_placement>;
        const auto each = [](void *user, std::uint64_t id, std::uint32_t state) noexcept {
            static_cast<list *>(user)->push_back({id, static_cast<placement>(state)});
        };

        list found;
        raft_error *error = nullptr;
        if (raft_server_placements(get(), each, &found, &error) != RAFT_OK)
            return detail::fail<list>(detail::take(error));
        return found;
    }

    /// Waits for a group whose placement this function has not returned yet, starting with the groups in the data
    /// directory. Returns nothing after `timeout`, and fails once the server is closed. If you call restart_group for
    /// each stored or invited group, you need no list of your own.
    returned<std::optional<group_placement>> next_placement(milliseconds timeout = forever) {
        using next = std::optional<group_placement>;
        std::uint64_t id = 0;
        std::uint32_t state = 0;
        raft_error *error = nullptr;
        if (raft_server_next_placement(get(), detail::limit(timeout), &id, &state, &error) != RAFT_OK) {
            return detail::fail<next>(detail::take(error));
        }
        return state == 0 ? next() : next({id, static_cast<placement>(state)});
    }

    /// Discards this server's copy of a group that has removed it. Blocks until the group's leader has confirmed that,
    /// and the state machine has been destroyed.
    returned<void> discard_group(std::uint64_t id, milliseconds timeout) {
        return detail::call<void>(raft_server_discard_group, get(), id, detail::limit(timeout));
    }

    returned<server_status> status() const { return detail::status<raft_server_info>(raft_server_status, get()); }

    /// Returns the metrics for the server and all of its groups in the Prometheus text format.
    returned<std::string> metrics() const {
        return detail::fetch<raft_result *>(detail::take_text, raft_server_metrics, get());
    }

    /// Changes timeouts, limits or `log_level` at run time. Either all of the changes take effect or none do.
    returned<void> set(const raft::setting_list &settings) {
        const detail::native_settings native(settings);
        return detail::call<void>(raft_server_set, get(), native.all.data(), native.all.size());
    }

    /// Reloads the secret and certificate files.
    returned<void> reload_credentials() { return detail::call<void>(raft_server_reload_credentials, get()); }

    /// Returns a file descriptor for your event loop, which is readable while `dispatch` has work to do. Only poll it;
    /// do not read from it or close it.
    returned<raft_descriptor> descriptor() const {
        return detail::call<raft_descriptor>(raft_server_descriptor, get());
    }

    /// Runs the state machines and callbacks on the calling thread. Requires the `dispatch` setting to be "host".
    ///
    /// Blocks for up to `timeout` if no work is ready. Applies at most `max_commands` commands (0 means no limit), and
    /// does not start new work after `max_time`. Returns the number of commands and other work items processed.
    returned<std::size_t> dispatch(milliseconds timeout = milliseconds(0), std::size_t max_commands = 0,
                                   milliseconds max_time = forever) {
        return detail::call<std::size_t>(raft_server_dispatch, get(), max_commands, detail::limit(max_time),
                                         detail::limit(timeout));
    }

    /// Closes the server, as the destructor does. You can still read the server and group status afterward.
    returned<void> close() { return detail::call<void>(raft_server_close, get()); }

private:
    friend class kv;
    raft_server *get() const { return opened_ ? opened_->handle : nullptr; }

    returned<group> start_new(raft_group_options wanted, const std::vector<member> &members,
                              std::unique_ptr<state_machine> machine, const raft::setting_list &settings) {
        const std::vector<raft_member> native = detail::native(members);
        const detail::native_settings shared(settings);
        wanted.members = native.data();
        wanted.member_count = native.size();
        wanted.settings = shared.all.data();
        wanted.setting_count = shared.all.size();
        return start(wanted, std::move(machine));
    }

    returned<group> start(raft_group_options wanted, std::unique_ptr<state_machine> machine) {
        const bool has_machine = machine != nullptr;
        if (has_machine) wanted.applied_revision = machine->applied_revision();

        // Ownership passes to the library here. It destroys the state machine even if the call fails.
        const raft_state_machine table =
            has_machine ? detail::callbacks::table(std::move(machine)) : raft_state_machine();
        return detail::fetch<raft_group *>(group::of, raft_server_start_group, get(), &wanted,
                                           has_machine ? &table : nullptr);
    }

    std::unique_ptr<detail::open_server> opened_;
};

/// Returns the version of the library loaded at run time, such as "1.0.0".
inline const char *library_version() {
    return raft_library_version_text();
}

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_RAFT_HPP
