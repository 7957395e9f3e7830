/*
 * raft.hpp: libraft for C++17 and later. It is a header over the C interface: link the same library.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 *
 * A COMPLETE PROGRAM: a counter on three servers. Run it with 1, 2 and 3. Kill one, and the others continue.
 *
 *   #include <iostream>
 *   #include <thread>
 *   #include <raft/raft.hpp>
 *
 *   // Every server calls this with the same commands in the same order.
 *   class counter : public raft::state_machine {
 *       std::uint64_t total = 0;
 *
 *       raft::bytes apply(const raft::command &command) override {
 *           total += command.data.size();
 *           return std::to_string(total);
 *       }
 *       raft::snapshot save() const override { return std::to_string(total); }
 *       void restore(raft::snapshot_reader &reader) override { total = std::stoull(std::string(reader.rest())); }
 *   };
 *
 *   int main(int argc, char **argv) {
 *       const std::vector<raft::member> members = {
 *           {1, "127.0.0.1:7101"}, {2, "127.0.0.1:7102"}, {3, "127.0.0.1:7103"}};
 *       const raft::member &self = members.at(argc == 2 ? std::stoul(argv[1]) - 1 : 0);
 *       auto server = raft::server::open({"example", self.id, "counter-" + std::to_string(self.id), self.address});
 *       auto group = server.bootstrap_group(1, members, std::make_unique<counter>());
 *       auto session = group.new_session();
 *       for (;; std::this_thread::sleep_for(std::chrono::seconds(1))) {
 *           std::cout << session.propose("+").data << std::endl;
 *       }
 *   }
 *
 * THE CLASSES
 *
 *   state_machine   your replicated state: derive from it, and write `apply`, `save` and `restore`
 *   server          this process's endpoint: a data directory, a listen address, and the groups on it
 *   group           one log and the state machine that it drives: propose, query, change members
 *   session         proposes commands, and has each applied exactly once, also if servers fail meanwhile
 *   client          in client.hpp: uses a group from a program that is no member
 *   kv              in coordination.hpp: keys, leases, elections and locks, without a state machine of your own
 *
 *   Each function here does what the function of the same name in raft.h does. Two names differ: `new_session` is
 *   raft_session_new, and `open_session` is raft_group_open_session. That header is the manual for outcomes,
 *   settings, threads and errors. Where this header says nothing else, its comments hold here, too.
 *
 * WAITING, CALLBACKS AND FUTURES
 *
 *   group.propose("+")                    waits for the end
 *   group.propose("+", 5s)                waits for at most five seconds
 *   group.async_propose("+")              returns a std::future at once
 *   group.async_propose("+", callback)    returns at once, and later calls callback(raft::result<raft::answer>)
 *
 *   Every request has these forms. In the declarations, `last` stands for a timeout, a callback, both in this order, or
 *   neither. The callback is called exactly once, also if the server is closed. It runs where the state machine runs,
 *   so it must not wait for a request or for a future. It must not throw: then the program terminates, as with a
 *   std::thread. If a request is refused at once, `async_` with a callback throws, and does not call it.
 *
 * ERRORS
 *
 *   A function that fails throws a raft::error. It tells the reason and the outcome: whether the request was applied,
 *   was not, or may have been.
 *
 *   The state machine rejects a command by throwing raft::rejected in `apply`. This is a result as any other: the call
 *   that proposed the command throws the same raft::rejected. Any other exception in `apply` stops the group on this
 *   server, and its text is in the group's status. No exception passes through the library.
 *
 *   Without exceptions (-fno-exceptions, or RAFT_NO_EXCEPTIONS defined in all source files), every function that would
 *   return a T returns a raft::result<T>: the value or the error. So do the functions that you override:
 *
 *       raft::result<raft::bytes> apply(const raft::command &command) override {
 *           if (total == 0) return raft::rejected(1, "the account is empty");
 *           return std::to_string(--total);
 *       }
 *
 *   In the declarations below, returned<T> stands for T, or for result<T> without exceptions.
 *
 * BYTES
 *
 *   Commands, results and snapshots are bytes. You receive them as std::string_view or std::string, which may hold any
 *   bytes. You can pass a text, a std::string, a std::vector<std::uint8_t>, a std::span<const std::byte> and the like.
 */
#ifndef RAFT_HPP
#define RAFT_HPP

#include <raft/types.hpp>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <exception>
#include <functional>
#include <future>
#include <iterator>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#if !defined(__cpp_exceptions) && !defined(RAFT_NO_EXCEPTIONS)
#define RAFT_NO_EXCEPTIONS
#endif

namespace raft {

// The two kinds of programs have different types, so that the linker refuses to mix them.
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

// ---- Values ---------------------------------------------------------------------------------------------------------

using std::chrono::milliseconds;

/// No time limit.
inline constexpr milliseconds forever = milliseconds::max();

/// Bytes that have an owner. They need not be text.
using bytes = std::string;

/// Any bytes, as an argument: a text, or anything contiguous with elements of one byte. An array of characters is a
/// text, and ends at its first zero byte, if it has one.
class bytes_view {
#ifdef __cpp_char8_t
    template <class Element> static constexpr bool is_utf8 = std::is_same_v<Element, const char8_t>;
#else
    template <class> static constexpr bool is_utf8 = false;
#endif

public:
    constexpr bytes_view() = default;
    constexpr bytes_view(std::string_view text) : text_(text) {}
    bytes_view(const std::string &text) : text_(text) {}

    template <class Text, class = std::enable_if_t<std::is_same_v<Text, const char *> || std::is_same_v<Text, char *>>>
    constexpr bytes_view(const Text &text) : text_(text) {}
    template <std::size_t Count> constexpr bytes_view(const char (&text)[Count]) : text_(until_zero({text, Count})) {}

#ifdef __cpp_char8_t
    template <class Text, std::enable_if_t<std::is_same_v<Text, const char8_t *>, int> = 0>
    bytes_view(const Text &text) : text_(reinterpret_cast<const char *>(text)) {}
    template <std::size_t Count>
    bytes_view(const char8_t (&text)[Count]) : text_(until_zero({reinterpret_cast<const char *>(text), Count})) {}
#endif

    template <class Bytes, class Element = std::remove_pointer_t<decltype(std::data(std::declval<const Bytes &>()))>,
              class = std::enable_if_t<sizeof(Element) == 1 && std::is_trivially_copyable_v<Element> &&
                                       !std::is_convertible_v<const Bytes &, std::string_view> &&
                                       !(std::is_array_v<Bytes> && is_utf8<Element>)>>
    bytes_view(const Bytes &given) : text_(reinterpret_cast<const char *>(std::data(given)), std::size(given)) {}

    const std::uint8_t *data() const { return reinterpret_cast<const std::uint8_t *>(text_.data()); }
    constexpr std::size_t size() const { return text_.size(); }
    constexpr operator std::string_view() const { return text_; }

private:
    static constexpr std::string_view until_zero(std::string_view array) { return array.substr(0, array.find('\0')); }

    std::string_view text_;
};

/// What the state machine answers to a command or a query.
struct answer {
    bytes data;
    /// The revision of the command; for a query, that of the last command in the state.
    std::uint64_t revision = 0;
    /// The term of the command; 0 for a query.
    std::uint64_t term = 0;
};

// ---- Errors ---------------------------------------------------------------------------------------------------------

/// Why a call failed, and what to do.
class error : public std::runtime_error {
public:
    error(errc code, const std::string &message, raft::outcome outcome = raft::outcome::none, std::uint64_t leader = 0,
          std::int32_t rejection_code = 0)
        : std::runtime_error(message), code_(code), outcome_(outcome), rejection_code_(rejection_code),
          leader_(leader) {}

    errc code() const noexcept { return code_; }
    raft::outcome outcome() const noexcept { return outcome_; }
    /// Whether the same request may succeed later without a repair. Never true for an unknown outcome.
    bool retriable() const noexcept { return raft_status_retriable(static_cast<std::int32_t>(code_)); }
    /// The leader, as far as this server knows; else 0.
    std::uint64_t leader() const noexcept { return leader_; }
    /// With errc::rejected, the code that the state machine gave; else 0.
    std::int32_t rejection_code() const noexcept { return rejection_code_; }

private:
    errc code_;
    raft::outcome outcome_;
    std::int32_t rejection_code_;
    std::uint64_t leader_;
};

/// The present state does not allow a command. Thrown in `apply` or `check`, and then by the call that proposed the
/// command. After `check`, its outcome is not_applied.
class rejected : public error {
public:
    /// `code` and `reason` are yours. They must be the same on every server.
    rejected(std::int32_t code, const std::string &reason)
        : error(errc::rejected, reason, raft::outcome::applied, 0, code) {}
    explicit rejected(const error &why) : error(why) {}
};

namespace detail {

[[noreturn]] inline void raise(const error &why) {
#ifdef __cpp_exceptions
    if (why.code() == errc::rejected) throw rejected(why);
    throw why;
#else
    (void)why;
    std::terminate();
#endif
}

} // namespace detail

/// A value or an error: what a callback receives, and what each function returns without exceptions.
template <class T> class [[nodiscard]] result {
public:
    template <class Value, class = std::enable_if_t<std::is_convertible_v<Value &&, T>>>
    result(Value &&value) : either_(std::in_place_index<0>, std::forward<Value>(value)) {}
    result(raft::error why) : either_(std::in_place_index<1>, std::move(why)) {}

    bool has_value() const noexcept { return either_.index() == 0; }
    explicit operator bool() const noexcept { return has_value(); }

    /// The value. If there is an error, throws it, or terminates without exceptions.
    T &value() & { return check(), *std::get_if<0>(&either_); }
    const T &value() const & { return check(), *std::get_if<0>(&either_); }
    T &&value() && { return check(), std::move(*std::get_if<0>(&either_)); }
    T &operator*() & { return value(); }
    const T &operator*() const & { return value(); }
    T &&operator*() && { return std::move(*this).value(); }
    T *operator->() { return &value(); }
    const T *operator->() const { return &value(); }

    /// The error. Only if there is no value.
    const raft::error &error() const { return std::get<1>(either_); }

private:
    void check() const {
        if (!has_value()) detail::raise(error());
    }
    std::variant<T, raft::error> either_;
};

template <> class [[nodiscard]] result<void> {
public:
    result() = default;
    result(raft::error why) : error_(std::move(why)) {}

    bool has_value() const noexcept { return !error_; }
    explicit operator bool() const noexcept { return has_value(); }
    void value() const {
        if (error_) detail::raise(*error_);
    }
    const raft::error &error() const { return error_.value(); }

private:
    std::optional<raft::error> error_;
};

/// What a function returns that answers with a T: a T, or a result<T> without exceptions.
#ifdef RAFT_NO_EXCEPTIONS
template <class T> using returned = result<T>;
#else
template <class T> using returned = T;
#endif

namespace detail {

/// Ends a function that returns a T with an error.
template <class T> returned<T> fail(const error &why) {
#ifdef RAFT_NO_EXCEPTIONS
    return why;
#else
    raise(why);
#endif
}

/// Calls a function of the program, and catches what it throws.
template <class T, class Call> result<T> attempt(Call call) {
#ifdef __cpp_exceptions
    try {
#endif
        if constexpr (std::is_void_v<decltype(call())>) {
            call();
            return result<T>();
        } else {
            return call();
        }
#ifdef __cpp_exceptions
    } catch (const error &why) {
        return why;
    } catch (const std::exception &why) {
        return error(errc::callback, why.what());
    } catch (...) {
        return error(errc::callback, "an exception that is not a std::exception");
    }
#endif
}

inline std::string_view text(const void *data, std::size_t length) {
    return length == 0 ? std::string_view() : std::string_view(static_cast<const char *>(data), length);
}

} // namespace detail

// ---- State machine --------------------------------------------------------------------------------------------------

/// An event of the past, as group::events returns it.
struct past_event : event {
    std::chrono::system_clock::time_point time{};
};

/// How important an event of a server is, for options::log.
enum class log_level : std::uint32_t { error = RAFT_LOG_ERROR, warning = RAFT_LOG_WARNING, info = RAFT_LOG_INFO };

/// A time of day that all servers agree on.
using wall_time = std::chrono::time_point<std::chrono::system_clock, std::chrono::nanoseconds>;

/// A moment by both clocks of a group, as in a command.
struct group_time {
    std::chrono::nanoseconds log_time{};
    raft::wall_time wall_time{};
};

/// When a state machine next has work to do without a command: when the first of these times has come. By default never.
struct deadline {
    deadline() = default;
    deadline(std::chrono::nanoseconds at) : log_time(at) {}
    deadline(raft::wall_time at) : wall_time(at) {}

    std::optional<std::chrono::nanoseconds> log_time;
    std::optional<raft::wall_time> wall_time;
};

/// One committed command.
struct command {
    /// Unique and ascending in the group, and the same on every server: a revision, or a fencing token.
    std::uint64_t revision = 0;
    std::uint64_t term = 0;
    /// The group's time since it was bootstrapped, the same on every server. It also passes while the group is idle. A state
    /// machine may look at no clock but this one and `wall_time`.
    std::chrono::nanoseconds log_time{};
    /// The time of day: the same on every server. It follows the median of the voters' clocks, and only a reset sets it back.
    raft::wall_time wall_time{};
    /// What was proposed. It lives until `apply` returns.
    std::string_view data;
    /// This program proposed it with group::async_propose, and the callback or future is still open. That holds at most
    /// once, on one server, so the state and the result must not depend on it.
    bool is_proposed_here = false;
    /// The name of the client that proposed it; empty if a member did.
    std::string_view client = {};
    /// For `wake`.
    raft_results *results = nullptr;
    /// The leader made it, because state_machine::deadline has come. It has no data, and its result is dropped.
    bool is_tick = false;
    /// The version of the group at this command: apply it as that version of the state machine did.
    std::uint32_t version = 0;

    /// Says that this command has changed `key`: the queries that wait for a prefix of it are asked again.
    void wake(bytes_view key) const { raft_results_wake(results, key.data(), key.size()); }
};

/// What a client asks the state machine.
struct query {
    /// The revision of the last command in the state.
    std::uint64_t revision = 0;
    /// The group's time at the last entry in the state. To let something expire, name a state_machine::deadline.
    std::chrono::nanoseconds log_time{};
    /// The wall time of the last command in the state.
    raft::wall_time wall_time{};
    /// The bytes that the client sent. They live until `query` returns.
    std::string_view data;
    /// The name of the client that asks; empty if this member's program does.
    std::string_view client = {};
    /// Whether `wait` can leave the query open. When its time is over, a query is asked once more, without this.
    bool may_wait = false;
    /// If the query has waited at this server: no command through this revision woke it. Else 0.
    std::uint64_t waited_through = 0;
    /// The prefix that `wait` has got.
    mutable std::optional<bytes> awaited = {};

    /// `return query.wait(prefix);` leaves the query open until a command wakes a key that begins with `prefix`. If it
    /// may not wait, it ends with errc::deadline_exceeded.
    bytes wait(bytes_view prefix) const {
        awaited = std::string_view(prefix);
        return {};
    }
};

namespace detail {

/// Whether a value points to its elements, as a std::string or a std::span does. An array contains them.
template <class Value, class = void> inline constexpr bool points_to_elements = false;
template <class Value>
inline constexpr bool points_to_elements<
    Value, std::void_t<decltype(std::data(std::declval<const Value &>()), std::size(std::declval<const Value &>()))>> =
    !std::is_aggregate_v<Value>;

} // namespace detail

/// A digest of a state: any value of up to 32 bytes, such as a std::uint64_t, a std::array or a std::string. Of a view,
/// the digest has the bytes that it shows. If a string or a view is longer, the constructor throws errc::argument, or
/// terminates without exceptions.
struct digest {
    std::array<std::uint8_t, RAFT_DIGEST_BYTES> bytes{};

    digest() = default;
    template <class Value> digest(const Value &value) {
        if constexpr (detail::points_to_elements<Value>) {
            static_assert(std::is_convertible_v<const Value &, bytes_view>, "the elements must be bytes");
            const std::string_view text = bytes_view(value);
            if (text.size() > bytes.size()) detail::raise(error(errc::argument, "a digest has at most 32 bytes"));
            text.copy(reinterpret_cast<char *>(bytes.data()), text.size());
        } else {
            static_assert(sizeof value <= RAFT_DIGEST_BYTES, "a digest has at most 32 bytes");
            static_assert(std::has_unique_object_representations_v<Value> && !std::is_pointer_v<Value>,
                          "equal values must have equal bytes: no padding, no floating point, no pointer");
            std::memcpy(bytes.data(), &value, sizeof value);
        }
    }
};

/// A snapshot that `save` began: the whole state as bytes, or a function that writes it part by part.
class snapshot {
public:
    /// The whole state.
    template <class Bytes, std::enable_if_t<std::is_convertible_v<Bytes &&, bytes>, int> = 0>
    snapshot(Bytes &&state) : snapshot(whole{std::forward<Bytes>(state)}) {}

    /// For a large state. The library calls `write(char *buffer, std::size_t capacity)` until it returns 0; before, it
    /// returns how many bytes it has written. These calls come on another thread, while commands are applied. So
    /// `write` must own what it reads, or share it with `apply` by copy on write. It may return `not_yet`.
    template <class Write, std::enable_if_t<std::is_invocable_v<Write &, char *, std::size_t>, int> = 0>
    snapshot(Write write) : source_(std::make_unique<written<Write>>(std::move(write))) {}

    /// Adds a file, or a folder with all files below it, as raft_snapshot_files_add. The library reads it after `write`
    /// has returned 0, so `write` may make it. It must stay as it is until `write` is destroyed.
    void add_file(std::string name, std::string path) { files_.emplace_back(std::move(name), std::move(path)); }
    /// The names and paths that were added.
    const std::vector<std::pair<std::string, std::string>> &files() const { return files_; }

    /// What `write` returns while it has nothing to give, as while a child process writes the state. The library asks
    /// again after some milliseconds. It is not -1, which is how read(2) fails.
    static constexpr std::size_t not_yet = static_cast<std::size_t>(-2);

    returned<std::size_t> write(char *buffer, std::size_t capacity) { return source_->write(buffer, capacity); }

private:
    struct source {
        virtual ~source() = default;
        virtual returned<std::size_t> write(char *buffer, std::size_t capacity) = 0;
    };
    template <class Write> struct written final : source {
        explicit written(Write given) : function(std::move(given)) {}
        returned<std::size_t> write(char *buffer, std::size_t capacity) override { return function(buffer, capacity); }
        Write function;
    };
    struct whole {
        bytes state;
        std::size_t position = 0;
        explicit whole(bytes given) : state(std::move(given)) {}
        std::size_t operator()(char *buffer, std::size_t capacity) {
            const std::size_t count = state.copy(buffer, capacity, position);
            position += count;
            return count;
        }
    };
    std::unique_ptr<source> source_;
    std::vector<std::pair<std::string, std::string>> files_;
};

/// A complete and verified snapshot, for `restore`.
class snapshot_reader {
public:
    explicit snapshot_reader(raft_snapshot_reader *reader) : reader_(reader) {}

    /// Everything that was not read yet. It lives until `restore` returns.
    returned<std::string_view> rest() {
        const std::uint8_t *data = nullptr;
        std::size_t length = 0;
        if (raft_snapshot_reader_rest(reader_, &data, &length) != RAFT_OK) {
            return detail::fail<std::string_view>(error(errc::io, "the snapshot cannot be read"));
        }
        return detail::text(data, length);
    }
    /// Reads up to `capacity` bytes, and returns how many; 0 at the end, and only there.
    returned<std::size_t> read(char *buffer, std::size_t capacity) {
        std::size_t length = 0;
        if (raft_snapshot_reader_read(reader_, reinterpret_cast<std::uint8_t *>(buffer), capacity, &length) != RAFT_OK) {
            return detail::fail<std::size_t>(error(errc::io, "the snapshot cannot be read"));
        }
        return length;
    }
    /// Reads exactly so many bytes.
    returned<void> read_exact(void *buffer, std::size_t length) {
        if (raft_snapshot_reader_read_exact(reader_, buffer, length) != RAFT_OK) {
            return detail::fail<void>(error(errc::io, "the snapshot cannot be read, or is shorter"));
        }
        return returned<void>();
    }
    /// The path of a folder with copies of the snapshot's files, as raft_snapshot_reader_folder; empty if it has none.
    returned<std::string> folder() {
        const char *path = nullptr;
        if (raft_snapshot_reader_folder(reader_, &path) != RAFT_OK) {
            return detail::fail<std::string>(
                error(errc::io, "the files of the snapshot cannot be written: is the disk full?"));
        }
        return std::string(path == nullptr ? "" : path);
    }

    /// The revision of the last command that the snapshot covers.
    std::uint64_t revision() const { return raft_snapshot_reader_revision(reader_); }
    /// The term of the last entry that the snapshot covers.
    std::uint64_t term() const { return raft_snapshot_reader_term(reader_); }
    /// The version that the group had there.
    std::uint32_t version() const { return raft_snapshot_reader_version(reader_); }
    /// The length of the snapshot in bytes.
    std::uint64_t length() const { return raft_snapshot_reader_length(reader_); }

private:
    raft_snapshot_reader *reader_;
};

/// Several commands, and the place for their results.
class batch {
public:
    batch(const raft_command *commands, std::size_t size, raft_results *results)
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
                (given.flags & RAFT_COMMAND_TICK) != 0, given.version};
    }

    /// Stores the result of a command. Answer the commands in their order.
    void answer(std::size_t position, bytes_view result) {
        raft_results_set(results_, position, result.data(), result.size());
        if (position == answered_) answered_++;
    }
    /// Rejects a command, as throwing raft::rejected does in `apply`.
    void reject(std::size_t position, const error &why) {
        raft_results_reject(results_, position, why.rejection_code(), why.what());
        if (position == answered_) answered_++;
    }
    /// How many commands, from the first one on, were answered or rejected.
    std::size_t answered() const { return answered_; }

private:
    const raft_command *commands_;
    std::size_t size_;
    raft_results *results_;
    std::size_t answered_ = 0;
};

/// Your replicated state. Derive from it, and write `apply`, `save` and `restore`.
///
/// The library calls the functions one at a time, on a thread of its own. None of them may wait for a request. The
/// state machine belongs to its group, and is destroyed when that is stopped or deleted, or when the server is closed.
class state_machine {
public:
    state_machine() = default;
    state_machine(const state_machine &) = delete;
    state_machine &operator=(const state_machine &) = delete;
    virtual ~state_machine() = default;

    /// Applies a command, and returns the result for its proposer. It may be as long as a command (`max_entry_bytes`), and
    /// always 1 MiB. If it is longer, the proposer gets errc::result_too_large: the command is applied all the same.
    ///
    /// Effect and result must be the same on every server. They may depend on the state and the command, and not on a
    /// clock, a random number or the order of a hash table. Every server applies every command, and after a restart
    /// again: so only change the state, and do not act on the outside world, except to answer the client of a command
    /// with `is_proposed_here`.
    ///
    /// Throw raft::rejected if the state does not allow the command, and leave the state as it was.
    virtual returned<bytes> apply(const command &command) = 0;

    /// Takes a snapshot. Return the state as bytes; or, for a large state, a function that writes it (class snapshot).
    /// If it throws, there is no snapshot now, and the library tries again later.
    virtual returned<snapshot> save() const = 0;

    /// Replaces the whole state by that of a snapshot. If it throws, the group stops on this server.
    virtual returned<void> restore(snapshot_reader &reader) = 0;

    /// When the state next has work to do without a command; by default never. `apply` then gets a command with `is_tick`,
    /// on every server. Called at the start, and after each batch and `restore`. It must not throw.
    virtual raft::deadline deadline() const { return {}; }

    /// The version of this state machine. That of the group follows when all members have it (docs/upgrades.md).
    virtual std::uint32_t version() const noexcept { return 0; }

    /// The oldest version whose commands it still applies, and whose snapshots it still restores.
    virtual std::uint32_t oldest_version() const noexcept { return 0; }

    /// The version of the group rises by one: converts the state, on every server, at a revision of its own. If it throws, the
    /// group stops on this server.
    virtual returned<void> upgrade(std::uint32_t /* to */, std::uint64_t /* revision */) { return returned<void>(); }

    /// Answers a query. If it throws, as the default does, the caller gets errc::callback with the text.
    virtual returned<bytes> query(const raft::query &) const {
        return detail::fail<bytes>(error(errc::callback, "the state machine answers no queries"));
    }

    /// Checks the command of a client before it is appended. Throw raft::rejected to keep it out of the log: if `apply`
    /// cannot bear its bytes, or if this client may not make it. Only `client` and `data` are set. It runs at one member,
    /// perhaps more than once, and the state may be older than the one to which the command is applied.
    virtual returned<void> check(const command &) const { return returned<void>(); }

    /// A digest of the state, for group::check_consistency. Equal states must have equal digests. By default there is no
    /// digest, and this replica is not compared. If the empty state has none, the library never asks for one.
    virtual returned<std::optional<raft::digest>> digest() const { return std::optional<raft::digest>(); }

    /// Receives events. It must not throw.
    virtual void event(const raft::event &) {}

    /// If the state machine keeps its state on disk by itself, the revision of the last command in it. Called at start.
    virtual std::uint64_t applied() const { return 0; }

    /// Applies several commands. The default calls `apply` for each. Override it to do something once for all of them:
    ///
    ///     void apply_batch(raft::batch &batch) override {
    ///         std::lock_guard lock(mutex);
    ///         state_machine::apply_batch(batch);
    ///     }
    ///
    /// If it throws, the group stops on this server before the first command that was not answered.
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
};

// ---- Members --------------------------------------------------------------------------------------------------------

/// The priority of a member that should lead only if no other voter can.
inline constexpr std::int32_t last_priority = RAFT_PRIORITY_LAST;

/// Names and values, such as {{"lease_ms", "200"}}: of a server, of a group, or of coordination.
using setting_list = std::vector<std::pair<std::string, std::string>>;

namespace detail {

/// A copy of settings for C.
struct native_settings {
    explicit native_settings(const raft::setting_list &given) : texts(given) {
        for (const auto &[key, value] : texts) all.push_back({key.c_str(), value.c_str()});
    }
    native_settings(const native_settings &) = delete;

    const raft::setting_list texts;
    std::vector<raft_setting> all;
};

} // namespace detail

/// One part of a membership change.
class change {
public:
    /// Adds a server, under an id that the group has never used.
    static change add(const member &member) {
        change change(RAFT_CHANGE_ADD, member.id);
        change.native_.role = static_cast<std::uint32_t>(member.role);
        change.native_.priority = member.priority;
        change.address_ = member.address;
        change.metadata_ = member.metadata;
        return change;
    }
    static change remove(std::uint64_t id) { return change(RAFT_CHANGE_REMOVE, id); }
    /// Promotes a learner, or demotes a voter.
    static change set_role(std::uint64_t id, member_role role) {
        change change(RAFT_CHANGE_SET_ROLE, id);
        change.native_.role = static_cast<std::uint32_t>(role);
        return change;
    }
    static change set_priority(std::uint64_t id, std::int32_t priority) {
        change change(RAFT_CHANGE_SET_PRIORITY, id);
        change.native_.priority = priority;
        return change;
    }
    static change set_address(std::uint64_t id, std::string address) {
        change change(RAFT_CHANGE_SET_ADDRESS, id);
        change.address_ = std::move(address);
        return change;
    }
    static change set_metadata(std::uint64_t id, bytes_view metadata) {
        change change(RAFT_CHANGE_SET_METADATA, id);
        change.metadata_ = bytes(std::string_view(metadata));
        return change;
    }
    /// Replaces the group's settings. Those that are not named get their defaults.
    static change set_settings(const raft::setting_list &settings) {
        change change(RAFT_CHANGE_SET_SETTINGS, 0);
        change.settings_ = std::make_shared<detail::native_settings>(settings);
        return change;
    }
    /// Sets the group's wall time to that of the voters' clocks, also backwards.
    static change reset_wall_time() { return change(RAFT_CHANGE_RESET_WALL_TIME, 0); }

    /// The same for C. It points into this object.
    raft_member_change native() const {
        raft_member_change native = native_;
        if (!address_.empty()) native.address = address_.c_str();
        native.metadata = bytes_view(metadata_).data();
        native.metadata_length = metadata_.size();
        if (settings_) native.settings = settings_->all.data(), native.setting_count = settings_->all.size();
        return native;
    }

private:
    change(std::uint32_t kind, std::uint64_t id) : native_() {
        native_.kind = kind;
        native_.id = id;
    }
    raft_member_change native_;
    std::string address_;
    bytes metadata_;
    std::shared_ptr<const detail::native_settings> settings_;
};

// ---- Consistency checks ---------------------------------------------------------------------------------------------

/// The answer of one replica. raft_replica_digest in raft.h explains the fields.
struct replica_digest {
    std::uint64_t server = 0;
    digest_answer answer{};
    bool differs = false;
    raft::digest digest;
    std::uint32_t sessions = 0;
};

/// The result of a consistency check: the digests of a group's replicas at one entry.
struct consistency_check {
    std::uint64_t index = 0;
    check_result result{};
    std::vector<replica_digest> replicas;
};

// ---- Requests -------------------------------------------------------------------------------------------------------

/// How fresh the state must be that a read sees: linearizable, lease, stale or at_least(revision).
struct consistency {
    std::uint32_t kind;
    std::uint64_t revision = 0;
};

/// The state covers every write that completed before the read began, at any server.
inline constexpr consistency linearizable{RAFT_READ_LINEARIZABLE};
/// The same without a round trip while the leader has a lease. It relies on clocks: see RAFT_READ_LEASE.
inline constexpr consistency lease{RAFT_READ_LEASE};
/// The present state of this server, whatever it covers.
inline constexpr consistency stale{RAFT_READ_STALE};
/// The state covers the command with this revision, such as your last write.
constexpr consistency at_least(std::uint64_t revision) { return {RAFT_READ_AT_LEAST, revision}; }
/// For a query that the state machine may leave open until it has an answer: see query::wait.
constexpr consistency waiting(consistency first = linearizable) { return {first.kind | RAFT_READ_WAIT, first.revision}; }

/// The place of a command in a session whose client numbers its commands itself. raft_proposal in raft.h explains it.
struct client_sequence {
    std::uint64_t session = 0;
    std::uint64_t sequence = 0;
    std::uint64_t lowest_outstanding = 0;
};

// ---- Calls of the C interface. A program needs nothing of this section ----------------------------------------------

namespace detail {

/// A time limit for C, where -1 means no limit.
inline std::int64_t limit(milliseconds time) {
    return time == forever ? -1 : time.count() < 0 ? 0 : std::int64_t{time.count()};
}

/// Releases an object of the C interface at the end of a scope.
template <class Object> using owned = std::unique_ptr<Object, void (*)(Object *)>;

// Each `take` releases an object of the C interface, and returns its content.

inline error take(raft_error *given) {
    const owned<raft_error> end(given, raft_error_free);
    return error(static_cast<errc>(raft_error_code(given)), raft_error_message(given),
                 static_cast<outcome>(raft_error_outcome(given)), raft_error_leader(given),
                 raft_error_rejection_code(given));
}

inline answer take(raft_result *given) {
    const owned<raft_result> end(given, raft_result_free);
    return {bytes(text(raft_result_data(given), raft_result_length(given))), raft_result_revision(given),
            raft_result_term(given)};
}

inline consistency_check take(raft_consistency_check *given) {
    const owned<raft_consistency_check> end(given, raft_consistency_check_free);
    consistency_check check{raft_consistency_check_index(given), static_cast<check_result>(raft_consistency_check_result(given)), {}};
    for (std::size_t i = 0; const raft_replica_digest *each = raft_consistency_check_at(given, i); i++) {
        replica_digest replica;
        replica.server = each->server;
        replica.answer = static_cast<digest_answer>(each->answer);
        replica.differs = each->differs != 0;
        std::memcpy(replica.digest.bytes.data(), each->digest, RAFT_DIGEST_BYTES);
        replica.sessions = each->sessions;
        check.replicas.push_back(replica);
    }
    return check;
}

inline std::vector<member> take(raft_members *given) {
    const owned<raft_members> end(given, raft_members_free);
    std::vector<member> members;
    for (std::size_t i = 0; i < raft_members_count(given); i++) members.push_back(from_c(*raft_members_at(given, i)));
    return members;
}

/// Calls a function of the C interface whose last arguments are `out` and `error`, and converts `out`.
template <class Out, class Convert, class Function, class... Arguments, class T = std::invoke_result_t<Convert, Out>>
returned<T> fetch(Convert convert, Function function, Arguments... arguments) {
    Out out{};
    raft_error *error = nullptr;
    if (function(arguments..., &out, &error) != RAFT_OK) return fail<T>(take(error));
    return convert(out);
}

/// Calls a function of the C interface. Its last arguments are `out`, if it has a result, and `error`.
template <class T, class Out = T, class Function, class... Arguments>
returned<T> call(Function function, Arguments... arguments) {
    if constexpr (std::is_void_v<T>) {
        raft_error *error = nullptr;
        if (function(arguments..., &error) != RAFT_OK) return fail<T>(take(error));
        return returned<T>();
    } else if constexpr (std::is_same_v<T, Out>) {
        return fetch<Out>([](Out out) { return out; }, function, arguments...);
    } else {
        return fetch<Out>([](Out out) { return take(out); }, function, arguments...);
    }
}

inline std::string take_text(raft_result *given) { return take(given).data; }

inline raft_metrics from_c(const raft_metrics &metrics) { return metrics; }
using raft::from_c;

/// Calls a function of the C interface that fills in a struct with a `size`.
template <class Info, class Handle, class Function>
auto status(Function function, Handle *handle) -> returned<decltype(from_c(Info()))> {
    Info info{};
    info.size = sizeof info;
    raft_error *error = nullptr;
    if (function(handle, &info, &error) != RAFT_OK) return fail<decltype(from_c(Info()))>(take(error));
    return from_c(info);
}

/// A submitted request. Its tag is its address, and its only completion deletes it.
class operation {
public:
    virtual ~operation() = default;
    virtual void complete(const raft_completion &completion) noexcept = 0;

    std::uint64_t tag() const { return reinterpret_cast<std::uintptr_t>(this); }
};

/// A request that ends with a T, which `convert` makes of the completion.
template <class T, class Convert, class Callback> class request final : public operation {
public:
    request(Convert convert, Callback given) : callback(std::move(given)), convert_(std::move(convert)) {}

    void complete(const raft_completion &completion) noexcept override {
        if (completion.status != RAFT_OK) {
            const std::string message(text(completion.result, completion.result_length));
            callback(
                result<T>(error(static_cast<errc>(completion.status), message, static_cast<outcome>(completion.outcome),
                                completion.leader, completion.rejection_code)));
        } else if constexpr (std::is_void_v<T>) {
            callback(result<T>());
        } else {
            callback(result<T>(convert_(completion)));
        }
    }

    Callback callback;

private:
    Convert convert_;
};

/// The callback of a request that has a future.
template <class T> class promised {
public:
    std::future<returned<T>> future() { return promise_.get_future(); }
    void operator()(result<T> ended) {
#ifdef RAFT_NO_EXCEPTIONS
        promise_.set_value(std::move(ended));
#else
        if (!ended) {
            const error &why = ended.error();
            promise_.set_exception(why.code() == errc::rejected ? std::make_exception_ptr(rejected(why))
                                                                : std::make_exception_ptr(why));
        } else if constexpr (std::is_void_v<T>) {
            promise_.set_value();
        } else {
            promise_.set_value(std::move(*ended));
        }
#endif
    }

private:
    std::promise<returned<T>> promise_;
};

/// Chooses the overloads that take a callback for a result<T>.
template <class Callback, class T>
using if_callback = std::enable_if_t<std::is_invocable_v<Callback &, result<T>>, int>;

// Each `submit` makes a request by `send(tag, timeout, error)`.

template <class T, class Convert, class Send>
std::future<returned<T>> submit(Convert convert, Send send, milliseconds timeout = forever) {
    auto submitted = std::make_unique<request<T, Convert, promised<T>>>(convert, promised<T>());
    auto future = submitted->callback.future();
    raft_error *error = nullptr;
    if (send(submitted->tag(), limit(timeout), &error) == RAFT_OK) {
        submitted.release();
    } else {
        submitted->callback(take(error));
    }
    return future;
}

template <class T, class Convert, class Send, class Callback>
returned<void> submit(Convert convert, Send send, milliseconds timeout, Callback callback) {
    static_assert(std::is_invocable_v<Callback &, result<T>>, "the callback must take a raft::result");
    auto submitted = std::make_unique<request<T, Convert, Callback>>(convert, std::move(callback));
    raft_error *error = nullptr;
    if (send(submitted->tag(), limit(timeout), &error) != RAFT_OK) return fail<void>(take(error));
    submitted.release();
    return returned<void>();
}

template <class T, class Convert, class Send, class Callback, if_callback<Callback, T> = 0>
returned<void> submit(Convert convert, Send send, Callback callback) {
    return submit<T>(convert, send, forever, std::move(callback));
}

/// A `send` by a function of the C interface whose first arguments are the group and the tag.
template <class Function, class... Arguments> auto by(Function function, raft_group *group, Arguments... arguments) {
    return [=](std::uint64_t tag, std::int64_t timeout, raft_error **error) {
        return function(group, tag, arguments..., timeout, error);
    };
}

/// A `send` by a function that takes an array of proposals or reads.
template <class Function, class Handle, class Request> auto alone(Function function, Handle *handle, Request one) {
    return [=](std::uint64_t tag, std::int64_t timeout, raft_error **error) mutable {
        one.tag = tag;
        return function(handle, &one, 1, sizeof one, timeout, error);
    };
}

inline constexpr auto as_answer = [](const raft_completion &completion) {
    return answer{bytes(text(completion.result, completion.result_length)), completion.revision, completion.term};
};
inline constexpr auto as_revision = [](const raft_completion &completion) { return completion.revision; };
inline constexpr auto as_session = [](const raft_completion &completion) {
    std::uint64_t id = 0;
    for (std::size_t at = completion.result_length; at > 0; at--) id = id << 8 | completion.result[at - 1];
    return id;
};
inline constexpr auto as_index = [](const raft_completion &completion) { return completion.index; };
inline constexpr auto as_nothing = [](const raft_completion &) {};

/// Ends the requests that `submit` has made.
inline void complete(void *, const raft_completion *completions, std::size_t count) noexcept {
    for (std::size_t i = 0; i < count; i++) {
        const auto tag = static_cast<std::uintptr_t>(completions[i].tag);
        std::unique_ptr<operation>(reinterpret_cast<operation *>(tag))->complete(completions[i]);
    }
}

/// An open server.
struct open_server {
    raft_server *handle = nullptr;
    std::function<void(raft::log_level, std::uint64_t, std::string_view)> log;

    ~open_server() { raft_server_free(handle, nullptr); }
};

/// Releases a group only if it has ended: requests in progress may need the handle of one that runs.
struct end_handle {
    void operator()(raft_group *group) const {
        raft_group_info info{};
        info.size = sizeof info;
        if (raft_group_status(group, &info, nullptr) == RAFT_OK && info.stopped != 0) raft_group_free(group);
    }
    void operator()(raft_session *session) const { raft_session_free(session); }
};

inline std::vector<raft_member> native(const std::vector<member> &members) {
    std::vector<raft_member> native(members.size());
    for (std::size_t i = 0; i < members.size(); i++) {
        native[i].id = members[i].id;
        native[i].address = members[i].address.c_str();
        native[i].metadata = bytes_view(members[i].metadata).data();
        native[i].metadata_length = members[i].metadata.size();
        native[i].role = static_cast<std::uint32_t>(members[i].role);
        native[i].priority = members[i].priority;
    }
    return native;
}

inline std::vector<raft_member_change> native(const std::vector<change> &changes) {
    std::vector<raft_member_change> native;
    for (const change &change : changes) native.push_back(change.native());
    return native;
}

inline std::vector<const char *> native(const std::vector<std::string> &texts) {
    std::vector<const char *> native;
    for (const std::string &each : texts) native.push_back(each.c_str());
    return native;
}

/// Addresses for C: separated by commas.
inline std::string joined(const std::vector<std::string> &addresses) {
    std::string all;
    for (const std::string &address : addresses) all += (all.empty() ? "" : ",") + address;
    return all;
}

// The options that start a group. They point into the vectors.

inline raft_group_options restarting(std::uint64_t id) {
    raft_group_options start{};
    start.size = sizeof start;
    start.member_stride = sizeof(raft_member);
    start.group = id;
    start.mode = RAFT_START_RESTART;
    return start;
}

inline raft_group_options bootstrapping(std::uint64_t id, const std::vector<raft_member> &members) {
    raft_group_options start = restarting(id);
    start.mode = RAFT_START_BOOTSTRAP;
    start.members = members.data();
    start.member_count = members.size();
    return start;
}

inline raft_group_options joining(std::uint64_t id, const std::vector<const char *> &contacts) {
    raft_group_options start = restarting(id);
    start.mode = RAFT_START_JOIN;
    start.contacts = contacts.data();
    start.contact_count = contacts.size();
    return start;
}

inline raft_proposal native(bytes_view command, const client_sequence &place) {
    raft_proposal proposal{};
    proposal.data = command.data();
    proposal.length = command.size();
    proposal.session = place.session;
    proposal.sequence = place.sequence;
    proposal.lowest_outstanding = place.lowest_outstanding;
    return proposal;
}

inline raft_read native(consistency freshness, bytes_view request) {
    raft_read read{};
    read.consistency = freshness.kind;
    read.revision = freshness.revision;
    read.data = request.data();
    read.length = request.size();
    return read;
}

/// The C interface's view of a state machine. No exception leaves these functions.
struct callbacks {
    static raft_state_machine table(std::unique_ptr<state_machine> machine) {
        raft_state_machine table{};
        table.size = sizeof table;
        table.command_stride = sizeof(raft_command);
        table.completion_stride = sizeof(raft_completion);
        table.destroy = destroy;
        table.apply = apply;
        table.query = query;
        table.snapshot_begin = snapshot_begin;
        table.snapshot_write = snapshot_write;
        table.snapshot_files = snapshot_files;
        table.snapshot_release = snapshot_release;
        table.restore = restore;
        table.check = check;
        table.completed = complete;
        table.event = event;
        table.deadline = deadline;
        table.upgrade = upgrade;
        table.version = machine->version();
        table.oldest_version = machine->oldest_version();
        const auto digested = attempt<std::optional<raft::digest>>([&] { return machine->digest(); });
        if (!digested || digested->has_value()) table.digest = digest;
        table.user = machine.release();
        return table;
    }

    static state_machine &machine(void *user) { return *static_cast<state_machine *>(user); }

    static void destroy(void *user) noexcept { delete static_cast<state_machine *>(user); }

    static std::size_t apply(void *user, const raft_command *commands, std::size_t count,
                             raft_results *results) noexcept {
        batch batch(commands, count, results);
        const result<void> applied = attempt<void>([&] { return machine(user).apply_batch(batch); });
        if (applied) return count;
        raft_fail(applied.error().what());
        // All commands may have answers. But the failure must be seen.
        return batch.answered() < count ? batch.answered() : count - 1;
    }

    static std::int32_t upgrade(void *user, std::uint32_t to, std::uint64_t revision) noexcept {
        const result<void> upgraded = attempt<void>([&] { return machine(user).upgrade(to, revision); });
        return upgraded ? 0 : raft_fail(upgraded.error().what());
    }

    static void deadline(void *user, raft_time *next) noexcept {
        const raft::deadline given = machine(user).deadline();
        const auto count = [](std::chrono::nanoseconds at) { return static_cast<std::uint64_t>(at.count() < 0 ? 0 : at.count()); };
        if (given.log_time) next->log_time = count(*given.log_time);
        if (given.wall_time) next->wall_time = count(given.wall_time->time_since_epoch());
    }

    static std::int32_t query(void *user, const raft_query *given, raft_reply *reply) noexcept {
        const raft::query query{given->revision, std::chrono::nanoseconds(given->log_time),
                                wall_time(std::chrono::nanoseconds(given->wall_time)),
                                text(given->data, given->length), given->client == nullptr ? "" : given->client,
                                given->may_wait != 0, given->waited_through};
        const result<bytes> answered = attempt<bytes>([&] { return machine(user).query(query); });
        if (!answered || !query.awaited) return answer(reply, answered);
        return raft_reply_wait(reply, bytes_view(*query.awaited).data(), query.awaited->size());
    }

    static void check(void *user, const raft_command *commands, std::size_t count, raft_results *results) noexcept {
        batch batch(commands, count, results);
        for (std::size_t i = 0; i < count; i++) {
            const result<void> checked = attempt<void>([&] { return machine(user).check(batch[i]); });
            if (checked) continue;
            if (checked.error().code() != errc::rejected) return void(raft_fail(checked.error().what()));
            batch.reject(i, checked.error());
        }
    }

    /// Stores an answer, or the reason why there is none.
    static std::int32_t answer(raft_reply *reply, const result<bytes> &answer) noexcept {
        if (!answer) return raft_fail(answer.error().what());
        return raft_reply_set(reply, bytes_view(*answer).data(), answer->size());
    }

    static std::int32_t snapshot_begin(void *user, void **out) noexcept {
        result<snapshot> begun = attempt<snapshot>([&] { return machine(user).save(); });
        if (!begun) return raft_fail(begun.error().what());
        *out = new snapshot(std::move(*begun));
        return 0;
    }

    static std::int32_t snapshot_write(void *, void *begun, std::uint8_t *buffer, std::size_t capacity,
                                       std::size_t *written, bool *done) noexcept {
        const result<std::size_t> count = attempt<std::size_t>(
            [&] { return static_cast<snapshot *>(begun)->write(reinterpret_cast<char *>(buffer), capacity); });
        if (!count) return raft_fail(count.error().what());
        *written = *count == snapshot::not_yet ? 0 : *count;
        *done = *count == 0;
        return 0;
    }

    static std::int32_t snapshot_files(void *, void *begun, raft_snapshot_files *files) noexcept {
        // If a file is refused, the library aborts the snapshot with the reason.
        for (const auto &file : static_cast<snapshot *>(begun)->files()) {
            raft_snapshot_files_add(files, file.first.c_str(), file.second.c_str());
        }
        return 0;
    }

    static void snapshot_release(void *, void *begun) noexcept { delete static_cast<snapshot *>(begun); }

    static std::int32_t restore(void *user, raft_snapshot_reader *reader) noexcept {
        snapshot_reader wrapped(reader);
        const result<void> restored = attempt<void>([&] { return machine(user).restore(wrapped); });
        return restored ? 0 : raft_fail(restored.error().what());
    }

    static void event(void *user, const raft_event *given) noexcept {
        machine(user).event(from_c(*given));
    }

    static std::int32_t digest(void *user, std::uint8_t *out) noexcept {
        const auto digest = attempt<std::optional<raft::digest>>([&] { return machine(user).digest(); });
        if (!digest) return raft_fail(digest.error().what());
        if (!digest->has_value()) return raft_fail("the state machine gives no digests");
        std::memcpy(out, (*digest)->bytes.data(), RAFT_DIGEST_BYTES);
        return 0;
    }
};

} // namespace detail

// ---- Session, group and server --------------------------------------------------------------------------------------

/// Proposes commands, and has each applied exactly once, also if servers fail meanwhile. Use one session for many
/// commands; several threads may use it. Commands in progress continue when it is destroyed.
class session {
public:
    session() = default;

    /// Proposes a command until it is applied, and returns what `apply` answers.
    returned<answer> propose(bytes_view command, milliseconds timeout = forever) {
        return detail::call<answer, raft_result *>(raft_session_propose, handle_.get(), command.data(), command.size(),
                                                   detail::limit(timeout));
    }
    /// Ends with an answer. A command without one after its timeout has an unknown outcome.
    template <class... Last> auto async_propose(bytes_view command, Last... last) {
        const auto send = detail::alone(raft_session_propose_submit, handle_.get(), detail::native(command, {}));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }

private:
    friend class group;
    explicit session(raft_session *handle) : handle_(handle) {}

    std::unique_ptr<raft_session, detail::end_handle> handle_;
};

/// One log and the state machine that it drives, on this server. The group runs until its server is closed, also
/// without this object. After that, its functions fail with errc::closed or errc::handle.
class group {
public:
    group() = default;

    // ---- Commands

    /// Makes a session. Its commands are applied exactly once.
    returned<session> new_session() {
        return detail::fetch<raft_session *>([](raft_session *made) { return session(made); }, raft_session_new, get());
    }

    /// Proposes a command, and returns what `apply` answers. If the outcome is unknown, the command may have been
    /// applied, and a second one may be applied, too.
    returned<answer> propose(bytes_view command, milliseconds timeout = forever) {
        return detail::call<answer, raft_result *>(raft_group_propose, get(), command.data(), command.size(),
                                                   detail::limit(timeout));
    }
    /// Ends with an answer, after its timeout at the latest if the state machine does not have it.
    template <class... Last> auto async_propose(bytes_view command, Last... last) {
        return async_propose_in_session(command, client_sequence(), std::move(last)...);
    }

    // ---- Reads

    /// Asks the state machine, by its function `query`.
    returned<answer> query(bytes_view request, consistency freshness = linearizable, milliseconds timeout = forever) {
        return detail::call<answer, raft_result *>(raft_group_query, get(), freshness.kind, freshness.revision,
                                                   request.data(), request.size(), detail::limit(timeout));
    }
    /// Ends with an answer.
    template <class... Last> auto async_query(bytes_view request, consistency freshness = linearizable, Last... last) {
        const auto send = detail::alone(raft_group_query_submit, get(), detail::native(freshness, request));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }
    template <class Callback, detail::if_callback<Callback, answer> = 0>
    auto async_query(bytes_view request, Callback callback) {
        return async_query(request, linearizable, std::move(callback));
    }

    /// Waits until this server's state is so fresh, and returns the revision of the last command in it. Then you can read
    /// the state directly, with your own lock.
    returned<std::uint64_t> read_barrier(consistency freshness = linearizable, milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_read_barrier, get(), freshness.kind, freshness.revision,
                                           detail::limit(timeout));
    }
    /// Ends with the revision.
    template <class... Last> auto async_read_barrier(consistency freshness = linearizable, Last... last) {
        const auto send = detail::alone(raft_group_read_barrier_submit, get(), detail::native(freshness, {}));
        return detail::submit<std::uint64_t>(detail::as_revision, send, std::move(last)...);
    }
    template <class Callback, detail::if_callback<Callback, std::uint64_t> = 0> auto async_read_barrier(Callback callback) {
        return async_read_barrier(linearizable, std::move(callback));
    }

    // ---- Operation

    returned<group_status> status() const { return detail::status<raft_group_info>(raft_group_status, get()); }
    returned<std::vector<member>> members() const {
        return detail::call<std::vector<member>, raft_members *>(raft_group_members, get());
    }
    /// The group's time now, as this server estimates it. A state machine must not use it.
    returned<group_time> time() const {
        const auto convert = [](raft_time now) {
            return group_time{std::chrono::nanoseconds(now.log_time), wall_time(std::chrono::nanoseconds(now.wall_time))};
        };
        return detail::fetch<raft_time>(convert, raft_group_time, get());
    }
    /// One of the settings that all members share. raft_group_setting in raft.h lists them.
    returned<std::string> setting(const std::string &key) const {
        return detail::fetch<raft_result *>(detail::take_text, raft_group_setting, get(), key.c_str());
    }
    /// Numbers for monitoring. raft_metrics in raft.h explains them.
    returned<raft_metrics> metrics() const { return detail::status<raft_metrics>(raft_group_metrics, get()); }
    /// The last 1,000 events of the group and those of its server, oldest first, also after it stopped.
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

    /// Waits until this server knows a leader, and returns its id. Requests wait for a leader by themselves.
    returned<std::uint64_t> wait_for_leader(milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_wait_for_leader, get(), detail::limit(timeout));
    }

    /// Takes a snapshot now, and returns the revision of the last command in it. The library also takes them by itself.
    returned<std::uint64_t> snapshot(milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_snapshot, get(), detail::limit(timeout));
    }
    /// Ends with the revision.
    template <class... Last> auto async_snapshot(Last... last) {
        const auto send = detail::by(raft_group_snapshot_submit, get());
        return detail::submit<std::uint64_t>(detail::as_revision, send, std::move(last)...);
    }

    /// Writes a backup with all that was acknowledged before now into a new file. It is raft_group_backup.
    returned<void> backup(const std::string &path, milliseconds timeout = forever) {
        return detail::call<void>(raft_group_backup, get(), path.c_str(), detail::limit(timeout));
    }

    /// Stops the group on this server, and destroys its state machine. The server can start it again.
    returned<void> stop(milliseconds timeout = forever) {
        return detail::call<void>(raft_group_stop, get(), detail::limit(timeout));
    }
    template <class... Last> auto async_stop(Last... last) {
        return detail::submit<void>(detail::as_nothing, detail::by(raft_group_stop_submit, get()), std::move(last)...);
    }

    /// Deletes the group on all its members, for ever. It is raft_group_delete.
    returned<void> delete_group(milliseconds timeout = forever) {
        return detail::call<void>(raft_group_delete, get(), detail::limit(timeout));
    }
    template <class... Last> auto async_delete_group(Last... last) {
        return detail::submit<void>(detail::as_nothing, detail::by(raft_group_delete_submit, get()), std::move(last)...);
    }

    // ---- Operation, at the leader

    /// Makes all parts one change: the voters change together or not at all. Returns the index of the entry that
    /// completed it. The leader aborts it if a new voter has not caught up shortly before the timeout.
    returned<std::uint64_t> change_members(const std::vector<change> &changes, milliseconds timeout = forever) {
        const std::vector<raft_member_change> native = detail::native(changes);
        return detail::call<std::uint64_t>(raft_group_change_members, get(), native.data(), native.size(),
                                           sizeof(raft_member_change), detail::limit(timeout));
    }
    /// Ends with the index.
    template <class... Last> auto async_change_members(const std::vector<change> &changes, Last... last) {
        const std::vector<raft_member_change> native = detail::native(changes);
        const auto send = detail::by(raft_group_change_members_submit, get(), native.data(), native.size(),
                                     sizeof(raft_member_change));
        return detail::submit<std::uint64_t>(detail::as_index, send, std::move(last)...);
    }

    /// Cancels the membership change in progress. Returns the index of the entry that cancelled it.
    returned<std::uint64_t> cancel_change(milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_cancel_change, get(), detail::limit(timeout));
    }
    /// Ends with the index.
    template <class... Last> auto async_cancel_change(Last... last) {
        const auto send = detail::by(raft_group_cancel_change_submit, get());
        return detail::submit<std::uint64_t>(detail::as_index, send, std::move(last)...);
    }

    /// Makes another voter the leader: server `to`, or 0 for the voter that is preferred.
    returned<void> transfer_leadership(std::uint64_t to = 0, milliseconds timeout = forever) {
        return detail::call<void>(raft_group_transfer_leadership, get(), to, detail::limit(timeout));
    }
    template <class... Last> auto async_transfer_leadership(std::uint64_t to = 0, Last... last) {
        const auto send = detail::by(raft_group_transfer_leadership_submit, get(), to);
        return detail::submit<void>(detail::as_nothing, send, std::move(last)...);
    }

    /// Cancels the leadership transfer in progress.
    returned<void> cancel_transfer(milliseconds timeout = forever) {
        return detail::call<void>(raft_group_cancel_transfer, get(), detail::limit(timeout));
    }
    template <class... Last> auto async_cancel_transfer(Last... last) {
        const auto send = detail::by(raft_group_cancel_transfer_submit, get());
        return detail::submit<void>(detail::as_nothing, send, std::move(last)...);
    }

    /// Compares the states of all replicas by their digests.
    returned<consistency_check> check_consistency(milliseconds timeout = forever) {
        return detail::call<consistency_check, raft_consistency_check *>(raft_group_check_consistency, get(),
                                                                         detail::limit(timeout));
    }
    /// Ends with the consistency_check.
    template <class... Last> auto async_check_consistency(Last... last) {
        const auto latest = [handle = get()](const raft_completion &) -> result<consistency_check> {
            raft_consistency_check *check = nullptr;
            raft_error *error = nullptr;
            if (raft_group_last_consistency_check(handle, &check, &error) != RAFT_OK) return detail::take(error);
            return detail::take(check);
        };
        const auto send = detail::by(raft_group_check_consistency_submit, get());
        return detail::submit<consistency_check>(latest, send, std::move(last)...);
    }
    /// The latest consistency check that this server knows of.
    returned<consistency_check> last_consistency_check() const {
        return detail::call<consistency_check, raft_consistency_check *>(raft_group_last_consistency_check, get());
    }

    // ---- Sessions whose client numbers its commands itself, so that it can repeat them at another server

    /// Opens a session, and returns its id.
    returned<std::uint64_t> open_session(milliseconds timeout = forever) {
        return detail::call<std::uint64_t>(raft_group_open_session, get(), detail::limit(timeout));
    }
    /// Ends with the id.
    template <class... Last> auto async_open_session(Last... last) {
        const auto send = detail::by(raft_group_open_session_submit, get());
        return detail::submit<std::uint64_t>(detail::as_session, send, std::move(last)...);
    }

    /// Proposes a command of such a session. If the outcome is unknown, repeat the call with the same `place`.
    returned<answer> propose_in_session(bytes_view command, const client_sequence &place,
                                        milliseconds timeout = forever) {
        const raft_proposal proposal = detail::native(command, place);
        return detail::call<answer, raft_result *>(raft_group_propose_in_session, get(), &proposal, sizeof proposal,
                                                   detail::limit(timeout));
    }
    /// Ends with an answer.
    template <class... Last> auto async_propose_in_session(bytes_view command, const client_sequence &place, Last... last) {
        const auto send = detail::alone(raft_group_propose_submit, get(), detail::native(command, place));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }

    /// Keeps a session from expiring.
    returned<void> renew_session(std::uint64_t session, milliseconds timeout = forever) {
        return detail::call<void>(raft_group_renew_session, get(), session, detail::limit(timeout));
    }
    template <class... Last> auto async_renew_session(std::uint64_t session, Last... last) {
        const auto send = detail::by(raft_group_renew_session_submit, get(), session);
        return detail::submit<void>(detail::as_nothing, send, std::move(last)...);
    }

    returned<void> close_session(std::uint64_t session, milliseconds timeout = forever) {
        return detail::call<void>(raft_group_close_session, get(), session, detail::limit(timeout));
    }
    template <class... Last> auto async_close_session(std::uint64_t session, Last... last) {
        const auto send = detail::by(raft_group_close_session_submit, get(), session);
        return detail::submit<void>(detail::as_nothing, send, std::move(last)...);
    }

private:
    friend class server;
    friend class kv;
    explicit group(raft_group *handle) : handle_(handle) {}
    static group of(raft_group *handle) { return group(handle); }
    raft_group *get() const { return handle_.get(); }

    std::unique_ptr<raft_group, detail::end_handle> handle_;
};

/// What a server is opened with.
struct options {
    /// The name that all servers of the cluster share.
    std::string cluster = {};
    /// The server's id in the cluster. Never use an id again for another directory. A named server has 0 here.
    std::uint64_t id = 0;
    /// Where the server keeps its log and snapshots.
    std::string data_dir = {};
    /// The address that other servers connect to: "host:port".
    std::string listen = {};
    /// Keys and values of raft_config_set, such as {{"secret_file", "/etc/shop/cluster.secret"}}.
    raft::setting_list settings = {};
    /// Gets the events of the server: their level, their group (0 if they are about the server) and a sentence. Threads
    /// of the library call it, also several at once. It must be quick, must not throw, and must not call the library.
    std::function<void(raft::log_level level, std::uint64_t group, std::string_view message)> log = {};
    /// The least important events for `log`.
    raft::log_level log_level = raft::log_level::warning;
};

/// This process's endpoint: a data directory, a listen address, and the groups on it.
///
/// Its destructor closes it: it waits for the callback in progress, ends every open request, and destroys the state
/// machines. Do not destroy or close a server in a callback, or while you hold a mutex that a callback takes.
class server {
public:
    server() = default;

    /// Opens the data directory, recovers what it holds, and listens.
    static returned<server> open(const options &options) {
        raft_config *config = nullptr;
        raft_error *error = nullptr;
        std::int32_t status = raft_config_new(options.cluster.c_str(), options.id, options.data_dir.c_str(),
                                              options.listen.c_str(), &config, &error);
        const detail::owned<raft_config> end(config, raft_config_free);
        for (const auto &[key, value] : options.settings) {
            if (status == RAFT_OK) status = raft_config_set(config, key.c_str(), value.c_str(), &error);
        }
        server server;
        server.opened_.reset(new detail::open_server);
        if (options.log && status == RAFT_OK) {
            const auto say = [](void *user, std::uint32_t level, std::uint64_t group, const char *message) noexcept {
                static_cast<detail::open_server *>(user)->log(static_cast<raft::log_level>(level), group, message);
            };
            server.opened_->log = options.log;
            const auto level = static_cast<std::uint32_t>(options.log_level);
            status = raft_config_set_log(config, level, say, server.opened_.get(), &error);
        }
        if (status == RAFT_OK) status = raft_server_open(config, &server.opened_->handle, &error);
        if (status != RAFT_OK) return detail::fail<raft::server>(detail::take(error));
        return server;
    }

    /// Bootstraps a new group of these members; or continues it, if the directory holds it. So use the same arguments at
    /// every start. A server with the settings `name` and `initial_members` gives no members.
    returned<group> bootstrap_group(std::uint64_t id, const std::vector<member> &members,
                                    std::unique_ptr<state_machine> machine, const raft::setting_list &settings = {}) {
        const std::vector<raft_member> native = detail::native(members);
        const detail::native_settings shared(settings);
        raft_group_options wanted = detail::bootstrapping(id, native);
        wanted.settings = shared.all.data();
        wanted.setting_count = shared.all.size();
        return start(wanted, std::move(machine));
    }
    /// Continues a group that the directory holds.
    returned<group> restart_group(std::uint64_t id, std::unique_ptr<state_machine> machine) {
        return start(detail::restarting(id), std::move(machine));
    }
    /// Joins a group that runs elsewhere, when its leader adds this server by group::change_members. `contacts` are the
    /// addresses of some members.
    returned<group> join_group(std::uint64_t id, const std::vector<std::string> &contacts,
                               std::unique_ptr<state_machine> machine) {
        const std::vector<const char *> native = detail::native(contacts);
        return start(detail::joining(id, native), std::move(machine));
    }

    returned<server_status> status() const { return detail::status<raft_server_info>(raft_server_status, get()); }
    /// The numbers of the server and of all its groups as text, in the format that Prometheus reads.
    returned<std::string> metrics() const {
        return detail::fetch<raft_result *>(detail::take_text, raft_server_metrics, get());
    }

    /// Changes timeouts, limits or `log_level` while the server runs: all of them, or none.
    returned<void> set(const raft::setting_list &settings) {
        const detail::native_settings native(settings);
        return detail::call<void>(raft_server_set, get(), native.all.data(), native.all.size());
    }

    /// Reads the files with secrets or certificates again.
    returned<void> reload_credentials() { return detail::call<void>(raft_server_reload_credentials, get()); }

    /// A file descriptor for your event loop. It is readable while there is work for `dispatch`. Only wait on
    /// it: do not read it, and do not close it.
    returned<int> descriptor() const { return detail::call<int>(raft_server_descriptor, get()); }

    /// With the setting `dispatch` = host, runs the state machines and callbacks on this thread. Waits for `timeout` if
    /// nothing is due. Applies at most `max_commands`, or all if it is 0, and begins nothing more after `max_time`. Returns
    /// how many commands and other pieces of work it did.
    returned<std::size_t> dispatch(milliseconds timeout = milliseconds(0), std::size_t max_commands = 0,
                                   milliseconds max_time = forever) {
        return detail::call<std::size_t>(raft_server_dispatch, get(), max_commands, detail::limit(max_time),
                                         detail::limit(timeout));
    }

    /// Closes the server, as the destructor does. Its status and that of its groups can still be read.
    returned<void> close() { return detail::call<void>(raft_server_close, get()); }

private:
    friend class kv;
    raft_server *get() const { return opened_ ? opened_->handle : nullptr; }

    returned<group> start(raft_group_options wanted, std::unique_ptr<state_machine> machine) {
        const bool is_given = machine != nullptr;
        if (is_given) wanted.applied = machine->applied();
        // From here on, the library destroys the state machine, also if it refuses it.
        const raft_state_machine table = is_given ? detail::callbacks::table(std::move(machine)) : raft_state_machine();
        return detail::fetch<raft_group *>(group::of, raft_server_start_group, get(), &wanted, is_given ? &table : nullptr);
    }

    std::unique_ptr<detail::open_server> opened_;
};

// ---- Directories without a server -----------------------------------------------------------------------------------

/// What a data directory holds of one group. raft_directory_group in raft.h explains the fields.
struct directory_group {
    std::string cluster;
    std::uint64_t server = 0;
    std::uint64_t group = 0;
    std::uint64_t last_term = 0;
    std::uint64_t last_index = 0;
    std::uint64_t commit_index = 0;
    std::uint64_t term = 0;
    std::uint64_t snapshot_index = 0;
    std::vector<std::uint64_t> voters;
    std::array<std::uint8_t, 32> lineage{};
    bool recovered = false;
    std::uint64_t behind_damage = 0;
};

/// Reads what a data directory holds, and changes nothing. The server must not run.
inline returned<std::vector<directory_group>> inspect_directory(const std::string &directory) {
    using groups = std::vector<directory_group>;
    const auto each = [](void *user, const raft_directory_group *given) noexcept {
        directory_group group;
        group.cluster = given->cluster;
        group.server = given->server;
        group.group = given->group;
        group.last_term = given->last_term;
        group.last_index = given->last_index;
        group.commit_index = given->commit_index;
        group.term = given->term;
        group.snapshot_index = given->snapshot_index;
        group.voters.assign(given->voters, given->voters + given->voter_count);
        std::memcpy(group.lineage.data(), given->lineage, sizeof given->lineage);
        group.recovered = given->recovered != 0;
        group.behind_damage = given->behind_damage;
        static_cast<groups *>(user)->push_back(std::move(group));
    };
    groups found;
    raft_error *error = nullptr;
    if (raft_directory_inspect(directory.c_str(), each, &found, &error) != RAFT_OK) {
        return detail::fail<groups>(detail::take(error));
    }
    return found;
}

/// Recovers a group that has lost a majority of its voters for good: the server of this directory becomes its only
/// member. Committed entries that it does not have are lost, so read raft_directory_risk() first. `group` is what
/// inspect_directory reported: the recovery fails if the directory holds another cluster, server or last entry.
/// `revision_floor` and `flags` are those of raft_directory_recover.
inline returned<void> recover_directory(const std::string &directory, const directory_group &group,
                                        std::uint64_t revision_floor = 0, std::uint32_t flags = 0) {
    return detail::call<void>(raft_directory_recover, directory.c_str(), group.cluster.c_str(), group.server,
                              group.group, group.last_term, group.last_index, revision_floor, flags);
}

/// Makes a secret for a new cluster: the setting `secret`, or the content of a `secret_file`.
inline returned<std::string> generate_secret() {
    std::array<char, RAFT_SECRET_SIZE> secret{};
    raft_error *error = nullptr;
    if (raft_secret_generate(secret.data(), secret.size(), &error) != RAFT_OK) {
        return detail::fail<std::string>(detail::take(error));
    }
    return std::string(secret.data());
}

// ---- Testing your state machine -------------------------------------------------------------------------------------

/// What `simulate` runs. `create` and `command` are needed.
struct simulation {
    /// Makes a state machine with the empty state.
    std::function<std::unique_ptr<state_machine>()> create;
    /// Makes a command from random bits, always the same one from the same bits. Let few keys and values occur.
    std::function<bytes(std::uint64_t random)> command;
    /// Makes a query in the same way. The answers are then compared, too.
    std::function<bytes(std::uint64_t random)> query;
    /// Makes a model: a function that applies commands as simply as possible. Its results are compared, too.
    std::function<std::function<returned<bytes>(const raft::command &)>()> model;
    std::uint64_t first_seed = 0;
    std::uint64_t seeds = 100;
};

/// What `simulate` found.
struct simulation_report {
    /// difference::none if the replicas agreed.
    raft::difference difference{};
    /// The seed that shows the difference.
    std::uint64_t seed = 0;
    /// The whole report, for people.
    std::string text;
};

namespace detail {

/// A simulation in progress.
struct simulated {
    const simulation &given;
    /// Why a function of the program failed. C has no way to report it.
    std::optional<error> failure = {};

    /// A state machine of which only `apply` is called.
    class model final : public state_machine {
    public:
        explicit model(std::function<returned<bytes>(const command &)> apply) : apply_(std::move(apply)) {}
        returned<bytes> apply(const command &command) override { return apply_(command); }
        returned<snapshot> save() const override { return snapshot(bytes()); }
        returned<void> restore(snapshot_reader &) override { return returned<void>(); }

    private:
        std::function<returned<bytes>(const command &)> apply_;
    };

    template <class Make> std::int32_t make(raft_state_machine *out, Make make) noexcept {
        result<std::unique_ptr<state_machine>> made = attempt<std::unique_ptr<state_machine>>(make);
        if (made && *made) {
            *out = callbacks::table(std::move(*made));
            return 0;
        }
        failure = made ? error(errc::argument, "there is no state machine") : made.error();
        return 1;
    }

    void generate(const std::function<bytes(std::uint64_t)> &from, std::uint64_t random, raft_reply *reply) noexcept {
        const result<bytes> generated = attempt<bytes>([&] { return from(random); });
        if (!generated) failure = generated.error();
        callbacks::answer(reply, generated);
    }

    static std::int32_t create(void *user, raft_state_machine *out) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        return self.make(out, [&] { return self.given.create(); });
    }
    static std::int32_t create_model(void *user, raft_state_machine *out) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        return self.make(out, [&] { return std::make_unique<model>(self.given.model()); });
    }
    static void command(void *user, std::uint64_t random, raft_reply *reply) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        self.generate(self.given.command, random, reply);
    }
    static void query(void *user, std::uint64_t random, raft_reply *reply) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        self.generate(self.given.query, random, reply);
    }
};

} // namespace detail

/// Runs your state machine in simulated clusters, with crashes, partitions and snapshots, and reports the first place
/// where replicas would differ. For your tests: it needs no server, no disk and no network. Link with
/// `-lraft-simulator` instead of `-lraft`, or with libraft.a.
///
///     raft::simulation simulation;
///     simulation.create = [] { return std::make_unique<counter>(); };
///     simulation.command = [](std::uint64_t random) { return std::string(random % 3, '+'); };
///     const raft::simulation_report report = raft::simulate(simulation);
///     if (report.difference != raft::difference::none) std::cerr << report.text;
inline returned<simulation_report> simulate(const simulation &simulation) {
    detail::simulated simulated{simulation};
    raft_simulation_options options{};
    options.size = sizeof options;
    options.user = &simulated;
    options.command = simulation.command ? detail::simulated::command : nullptr;
    options.query = simulation.query ? detail::simulated::query : nullptr;
    options.model = simulation.model ? detail::simulated::create_model : nullptr;
    options.first_seed = simulation.first_seed;
    options.seeds = simulation.seeds;
    raft_simulation_report *given = nullptr;
    raft_error *error = nullptr;
    const std::int32_t status = raft_simulate(simulation.create ? detail::simulated::create : nullptr, &options, &given,
                                              &error);
    const detail::owned<raft_simulation_report> end(given, raft_simulation_report_free);
    if (status != RAFT_OK) return detail::fail<simulation_report>(detail::take(error));
    if (simulated.failure) return detail::fail<simulation_report>(*simulated.failure);
    return simulation_report{static_cast<difference>(raft_simulation_report_difference(given)),
                             raft_simulation_report_seed(given), raft_simulation_report_text(given)};
}

/// The version of the library that runs, such as "0.1.0".
inline const char *library_version() { return raft_library_version_text(); }

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_HPP
