/*
 * state_machine.hpp: the state machine base class and its argument types. Included by raft.hpp.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_STATE_MACHINE_HPP
#define RAFT_STATE_MACHINE_HPP

#include <raft/snapshot.hpp>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// A recorded event with its timestamp, as returned by group::events.
struct past_event : event {
    std::chrono::system_clock::time_point time{};
};

/// The severity of an event passed to options::log.
enum class log_level : std::uint32_t { error = RAFT_LOG_ERROR, warning = RAFT_LOG_WARNING, info = RAFT_LOG_INFO };

/// A time of day that all servers agree on.
using wall_time = std::chrono::time_point<std::chrono::system_clock, std::chrono::nanoseconds>;

/// A point in time on both of a group's clocks. See raft::command for their meaning.
struct group_time {
    std::chrono::nanoseconds log_time{};
    raft::wall_time wall_time{};
};

/// The next time at which a state machine has work to do without a command. If both times are set, whichever is reached
/// first applies. The default is no deadline.
struct deadline {
    deadline() = default;
    deadline(std::chrono::nanoseconds at) : log_time(at) {}
    deadline(raft::wall_time at) : wall_time(at) {}

    std::optional<std::chrono::nanoseconds> log_time;
    std::optional<raft::wall_time> wall_time;
};

/// One committed command.
struct command {
    /// Unique and increasing within the group, and the same on every server. It can be used as a fencing token.
    std::uint64_t revision = 0;
    std::uint64_t term = 0;
    /// The time since the group was bootstrapped, which is the same on every server and advances even while the group
    /// is idle. This and `wall_time` are the only clocks that a state machine may use.
    std::chrono::nanoseconds log_time{};
    /// The time of day, which is the same on every server. It follows the median of the voters' clocks, and only moves
    /// backward if it is reset.
    raft::wall_time wall_time{};
    /// The proposed bytes. Valid until `apply` returns.
    std::string_view data;
    /// True if this process proposed the command with group::async_propose and the request is still pending. Because
    /// this is true at most once and on only one server, the state and the result must not depend on it.
    bool is_proposed_here = false;
    /// The name of the client that proposed the command, or empty if a member proposed it.
    std::string_view client = {};
    /// Used internally by `wake`.
    raft_apply_results *results = nullptr;
    /// True if the leader generated this command because state_machine::deadline was reached. A tick does not carry
    /// data, and its result is discarded.
    bool is_tick = false;
    /// The group's version at this command. Apply the command exactly as that version of the state machine did.
    std::uint32_t version = 0;
    /// True if `data` is the effect that the leader gave a command or a tick (see evaluate.hpp).
    bool is_effect = false;

    /// Reports that this command changed `key`, so that queries waiting on a prefix of `key` are run again.
    void wake(bytes_view key) const { raft_apply_results_wake(results, key.data(), key.size()); }
};

/// A read-only request to the state machine.
struct query {
    /// The group's revision at the time of the query. It can be higher than the revision of the last command passed to
    /// `apply`, because session entries also consume revisions. Validate a revision from a client against this value.
    std::uint64_t revision = 0;
    /// The log time of the last applied entry. To implement expiration, use state_machine::deadline.
    std::chrono::nanoseconds log_time{};
    /// The wall time of the last applied command.
    raft::wall_time wall_time{};
    /// The request bytes. Valid until `query` returns.
    std::string_view data;
    /// The name of the client that sent the query, or empty if it came from the local application.
    std::string_view client = {};
    /// Whether `wait` can keep the query pending. When its timeout expires, a query runs once more with this flag
    /// cleared.
    bool may_wait = false;
    /// Either 0 or, if the query has been waiting on this server, the revision of a command that this state machine
    /// applied. No command up to and including that revision has woken the query since it last ran.
    std::uint64_t waited_through = 0;
    /// The prefix that was passed to `wait`.
    mutable std::optional<bytes> awaited = {};

    /// Use `return query.wait(prefix);` to keep the query pending until a command wakes a key that starts with
    /// `prefix`. If `may_wait` is false, the query fails with errc::aborted.
    bytes wait(bytes_view prefix) const {
        awaited = std::string_view(prefix);
        return {};
    }
};

namespace detail {

struct callbacks;

/// Whether a type points to its elements, like std::string or std::span, instead of storing them inline like an array.
template <class Value, class = void>
inline constexpr bool points_to_elements = false;
template <class Value>
inline constexpr bool points_to_elements<
    Value, std::void_t<decltype(std::data(std::declval<const Value &>()), std::size(std::declval<const Value &>()))>> =
    !std::is_aggregate_v<Value>;

} // namespace detail

/// A state digest, constructed from any value of up to 32 bytes, such as a std::uint64_t, a std::array or a
/// std::string. For a view, the referenced bytes are copied. If a string or view is too large, the constructor throws
/// errc::argument, or terminates the process if exceptions are disabled.
struct digest {
    std::array<std::uint8_t, RAFT_DIGEST_BYTES> bytes{};

    digest() = default;
    template <class Value>
    digest(const Value &value) {
        if constexpr (detail::points_to_elements<Value>) {
            static_assert(std::is_convertible_v<const Value &, bytes_view>, "the elements must be bytes");
            const std::string_view text = bytes_view(value);
            if (text.size() > bytes.size()) detail::raise(error(errc::argument, "a digest must be at most 32 bytes"));
            text.copy(reinterpret_cast<char *>(bytes.data()), text.size());
        } else {
            static_assert(sizeof value <= RAFT_DIGEST_BYTES, "a digest must be at most 32 bytes");
            static_assert(std::has_unique_object_representations_v<Value> && !std::is_pointer_v<Value>,
                          "equal values must have equal bytes: no padding, no floating point, no pointer");
            std::memcpy(bytes.data(), &value, sizeof value);
        }
    }
};

/// A batch of commands, which also collects their results.
class batch {
public:
    batch(const raft_command *commands, std::size_t size, raft_apply_results *results)
        : commands_(commands), size_(size), results_(results) {}

    std::size_t size() const { return size_; }
    command operator[](std::size_t position) const {
        const raft_command &given = commands_[position];
        return {given.revision,
                given.term,
                std::chrono::nanoseconds(given.log_time),
                wall_time(std::chrono::nanoseconds(given.wall_time)),
                {reinterpret_cast<const char *>(given.data), given.length},
                (given.flags & RAFT_COMMAND_PROPOSED_HERE) != 0,
                given.client == nullptr ? "" : given.client,
                results_,
                (given.flags & RAFT_COMMAND_TICK) != 0,
                given.version,
                (given.flags & RAFT_COMMAND_EFFECT) != 0};
    }

    /// Stores the result of a command. Results must be stored in command order.
    void answer(std::size_t position, bytes_view result) {
        raft_apply_results_set(results_, position, result.data(), result.size());
        if (position == answered_) answered_++;
    }

    /// Rejects a command, as throwing raft::rejected does in `apply`.
    void reject(std::size_t position, const error &cause) {
        raft_apply_results_reject(results_, position, cause.rejection_code(), cause.what());
        if (position == answered_) answered_++;
    }

    /// Returns the number of consecutive commands at the start of the batch that have been answered or rejected.
    std::size_t answered() const { return answered_; }

private:
    const raft_command *commands_;
    std::size_t size_;
    raft_apply_results *results_;
    std::size_t answered_ = 0;
};

/// The base class for your replicated state. Derive from it and implement `apply`, `save` and `restore`.
///
/// The library calls the methods one at a time, by default on a library thread. They must not block on a request. The
/// group owns the state machine and destroys it when the group is stopped or deleted, or when the server is closed.
class state_machine {
public:
    state_machine() = default;
    state_machine(const state_machine &) = delete;
    state_machine &operator=(const state_machine &) = delete;
    virtual ~state_machine() = default;

    /// Applies a command and returns the result for its proposer. The maximum result size is `max_entry_bytes` or
    /// 1 MiB, whichever is larger. If the result exceeds it, the command is still applied, but the proposer receives
    /// errc::result_too_large.
    ///
    /// This method must be deterministic. Its effect and result may depend only on the state and the command, not on a
    /// clock, a random number or hash table order. Every server applies every command, and applies it again after a
    /// restart, so do not cause external side effects. The one exception is responding to the client of a command that
    /// has `is_proposed_here` set.
    ///
    /// If the state does not allow the command, leave the state unchanged and throw raft::rejected.
    virtual returned<bytes> apply(const command &command) = 0;

    /// Takes a snapshot. Return the state as bytes or, for a large state, as a function that streams it (see
    /// raft::snapshot). If this method throws, the snapshot is skipped and the library retries later.
    virtual returned<snapshot> save() const = 0;

    /// Replaces the entire state with the contents of a snapshot. If this method throws, the group stops on this
    /// server.
    virtual returned<void> restore(snapshot_reader &reader) = 0;

    /// Returns the next time at which the state machine has work to do without a command (by default, never). At that
    /// time, `apply` receives a command with `is_tick` set on every server. This method is called at startup, after
    /// each batch and after `restore`, and must not throw.
    virtual raft::deadline deadline() const { return {}; }

    /// Returns the version of this state machine. The group upgrades to a version once all members support it. See
    /// docs/operating/upgrades.md.
    virtual std::uint32_t version() const noexcept { return 0; }

    /// Returns the oldest version whose commands and snapshots this state machine still supports.
    virtual std::uint32_t oldest_version() const noexcept { return 0; }

    /// Receives the group's version, which applies to all following calls. Called before the first call that reads or
    /// changes the state, and again whenever the version changes. Never called if `version` returns 0.
    virtual void set_group_version(std::uint32_t /* version */) noexcept {}

    /// Migrates the state when the group's version increases by one. The upgrade runs on every server and consumes a
    /// revision. If this method throws, the group stops on this server.
    virtual returned<void> upgrade(std::uint32_t /* to */, std::uint64_t /* revision */) { return returned<void>(); }

    /// Responds to a query. If this method throws, as the default implementation does, the caller receives
    /// errc::callback with the exception's message.
    virtual returned<bytes> query(const raft::query &) const {
        return detail::fail<bytes>(error(errc::callback, "the state machine does not support queries"));
    }

    /// Validates a client's command before it is appended to the log. Throw raft::rejected to keep the command out of
    /// the log, for example if it would make `apply` fail or if the client is not authorized to send it.
    ///
    /// Only `client` and `data` are set. Validation runs on a single member, possibly more than once, and may see an
    /// older state than the one that the command is later applied to.
    virtual returned<void> validate(const command &) const { return returned<void>(); }

    /// Returns a digest of the state, with which the servers check about once a second that they agree. Equal states
    /// must have equal digests. Maintain it incrementally, because automatic checks stop if it takes more than about
    /// 10 ms. By default there is no digest, which excludes this replica from the comparison.
    ///
    /// Digests are recorded in the log, so change how they are computed only together with the version.
    virtual returned<std::optional<raft::digest>> digest() const { return std::optional<raft::digest>(); }

    /// Receives events. It must not throw.
    virtual void event(const raft::event &) {}

    /// If the state machine persists its own state, returns the revision of the last command in that state. Called at
    /// startup. Return RAFT_EXISTING_DATA if the state is not empty but predates the group (see server::adopt_group).
    virtual std::uint64_t applied_revision() const { return 0; }

    /// Applies a batch of commands. The default implementation calls `apply` for each one. Override it to do work once
    /// per batch, such as locking a mutex:
    ///
    ///     void apply_batch(raft::batch &batch) override {
    ///         std::lock_guard lock(mutex);
    ///         state_machine::apply_batch(batch);
    ///     }
    ///
    /// If this method throws, the group stops on this server before the first command that does not have a result.
    virtual returned<void> apply_batch(batch &batch) {
        for (std::size_t i = 0; i < batch.size(); i++) {
            const result<bytes> applied = detail::attempt<bytes>([&] { return apply(batch[i]); });
            if (applied) {
                batch.answer(i, *applied);
            } else if (applied.error().code() == errc::rejected) {
                batch.reject(i, applied.error());
            } else {
                return detail::fail<void>(applied.error());
            }
        }
        return returned<void>();
    }

private:
    friend struct detail::callbacks;

    /// Overridden in evaluate.hpp, because a state machine with this callback makes its group evaluate.
    virtual decltype(raft_state_machine::evaluate) raft_evaluate_callback() const noexcept { return nullptr; }
};

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_STATE_MACHINE_HPP
