/*
 * submit.hpp: proposals, read consistency levels, and support for callbacks and futures. Included by raft.hpp.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_SUBMIT_HPP
#define RAFT_SUBMIT_HPP

#include <raft/detail/calls.hpp>

#if defined(__SANITIZE_THREAD__)
#define RAFT_DETAIL_THREAD_SANITIZER
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define RAFT_DETAIL_THREAD_SANITIZER
#endif
#endif

#ifdef RAFT_DETAIL_THREAD_SANITIZER
extern "C" void AnnotateIgnoreWritesBegin(const char *file, int line);
extern "C" void AnnotateIgnoreWritesEnd(const char *file, int line);
#endif

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// The consistency level of a read: linearizable, lease, stale or at_least(revision).
struct consistency {
    std::uint32_t kind;
    std::uint64_t revision = 0;
};

/// The read sees every write that completed on any server before the read began.
inline constexpr consistency linearizable{RAFT_READ_LINEARIZABLE};
/// Like `linearizable`, but avoids a round trip if this server is the leader and holds a lease. Relies on clocks; see
/// RAFT_READ_LEASE.
inline constexpr consistency lease{RAFT_READ_LEASE};
/// The read sees this server's current state, which may be arbitrarily out of date.
inline constexpr consistency stale{RAFT_READ_STALE};
/// The read sees a state that includes this revision, such as the revision of your last write.
constexpr consistency at_least(std::uint64_t revision) {
    return {RAFT_READ_AT_LEAST, revision};
}
/// Allows the state machine to keep a query pending until it has a response. See query::wait.
constexpr consistency waiting(consistency first = linearizable) {
    return {first.kind | RAFT_READ_WAIT, first.revision};
}

/// A command for `async_propose` that requires a minimum group version. If the group's version is lower, the request
/// fails with errc::version_too_low.
struct proposal {
    explicit proposal(bytes_view command, std::uint32_t minimum) : data(command), min_version(minimum) {}

    bytes_view data;
    std::uint32_t min_version;
};

namespace detail {

/// A submitted request. Its address serves as the tag. It completes exactly once and is then deleted.
class operation {
public:
    virtual ~operation() = default;
    virtual void complete(const raft_completion &completion) noexcept = 0;

    std::uint64_t tag() const { return reinterpret_cast<std::uintptr_t>(this); }
};

/// A request whose completion `convert` turns into a T.
template <class T, class Convert, class Callback>
class request final : public operation {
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

/// A callback that fulfills a promise, for requests that return a future.
template <class T>
class promised {
public:
    std::future<returned<T>> future() { return promise_.get_future(); }
    void operator()(result<T> completed) {
#ifdef RAFT_NO_EXCEPTIONS
        promise_.set_value(std::move(completed));
#else
        if (!completed) {
            fail_with(completed.error());
        } else if constexpr (std::is_void_v<T>) {
            promise_.set_value();
        } else {
            promise_.set_value(std::move(*completed));
        }
#endif
    }

private:
#ifndef RAFT_NO_EXCEPTIONS
    /// The standard library counts the references to an exception and its message where ThreadSanitizer cannot see it.
    /// If this thread drops the last reference, the sanitizer would report a race with the thread that caught the
    /// exception. The message is therefore copied, and all references are dropped while the sanitizer is ignoring them.
    void fail_with(const error &cause) {
#ifdef RAFT_DETAIL_THREAD_SANITIZER
        AnnotateIgnoreWritesBegin(__FILE__, __LINE__);
#endif
        {
            const error copy(cause.code(), cause.what(), cause.outcome(), cause.leader(), cause.rejection_code());
            std::promise<returned<T>> promise = std::move(promise_);
            promise.set_exception(copy.code() == errc::rejected ? std::make_exception_ptr(rejected(copy))
                                                                : std::make_exception_ptr(copy));
        }
#ifdef RAFT_DETAIL_THREAD_SANITIZER
        AnnotateIgnoreWritesEnd(__FILE__, __LINE__);
#endif
    }
#endif

    std::promise<returned<T>> promise_;
};

/// Enables an overload only if Callback accepts a result<T>.
template <class Callback, class T>
using if_callback = std::enable_if_t<std::is_invocable_v<Callback &, result<T>>, int>;

// Each `submit` overload submits a request by calling `send(tag, timeout, error)`.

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

/// Builds a `send` from a C function whose first parameters are the group and the tag.
template <class Function, class... Arguments>
auto send_to_group(Function function, raft_group *group, Arguments... arguments) {
    return [=](std::uint64_t tag, std::int64_t timeout, raft_error **error) {
        return function(group, tag, arguments..., timeout, error);
    };
}

/// Builds a `send` for a single request from a C function that accepts an array of proposals or reads.
template <class Function, class Handle, class Request>
auto send_one(Function function, Handle *handle, Request one) {
    return [=](std::uint64_t tag, std::int64_t timeout, raft_error **error) mutable {
        one.tag = tag;
        return function(handle, &one, 1, sizeof one, timeout, error);
    };
}

inline constexpr auto as_answer = [](const raft_completion &completion) {
    return answer{bytes(text(completion.result, completion.result_length)), completion.revision, completion.term};
};
inline constexpr auto as_revision = [](const raft_completion &completion) { return completion.revision; };
inline constexpr auto as_index = [](const raft_completion &completion) { return completion.index; };
inline constexpr auto as_nothing = [](const raft_completion &) {};

/// Completes and deletes the requests created by `submit`.
inline void complete(void *, const raft_completion *completions, std::size_t count) noexcept {
    for (std::size_t i = 0; i < count; i++) {
        const auto tag = static_cast<std::uintptr_t>(completions[i].tag);
        std::unique_ptr<operation>(reinterpret_cast<operation *>(tag))->complete(completions[i]);
    }
}

inline raft_proposal native(const proposal &given) {
    raft_proposal native{};
    native.data = given.data.data();
    native.length = given.data.size();
    native.min_version = given.min_version;
    return native;
}

inline raft_read native(consistency freshness, bytes_view request) {
    raft_read read{};
    read.consistency = freshness.kind;
    read.revision = freshness.revision;
    read.data = request.data();
    read.length = request.size();
    return read;
}

} // namespace detail

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_SUBMIT_HPP
