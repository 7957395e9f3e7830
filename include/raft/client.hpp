/*
 * client.hpp: access to a group from an application that is not a member, for C++17 and later.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 *
 *   auto client = raft::client::connect("example", {"127.0.0.1:7201"});
 *   std::cout << client.propose("+").data << std::endl;
 *   std::future<raft::answer> changed = client.async_query("above 7", raft::waiting());
 *
 * Each method wraps the raft_client_... function of the same name; see client.h for the full reference. Errors,
 * timeouts, futures and callbacks work as described in raft.hpp. See docs/developing/clients.md for a guide.
 */
#ifndef RAFT_CLIENT_HPP
#define RAFT_CLIENT_HPP

#include <raft/client.h>
#include <raft/raft.hpp>

#include <mutex>
#include <thread>
#include <unistd.h>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

namespace detail {

/// Owns a C client handle and the thread that runs its callbacks.
class open_client {
public:
    explicit open_client(raft_client *given) : handle_(given, raft_client_free) {}

    ~open_client() {
        raft_client_close(handle_.get());
        if (!has_thread()) return;

        const std::unique_ptr<std::thread> thread(thread_);
        if (thread->get_id() == std::this_thread::get_id()) {
            thread->detach();
        } else {
            thread->join();
        }
    }

    raft_client *get() const { return handle_.get(); }

    /// Starts the callback thread unless it is already running in this process. A thread object inherited through
    /// fork() is leaked, because it can be neither joined nor destroyed.
    void start_thread() {
        const std::lock_guard lock(starting_);
        if (has_thread()) return;

        thread_ = new std::thread([handle = handle_] {
            while (raft_client_dispatch(handle.get(), complete, nullptr, sizeof(raft_completion), -1, nullptr) ==
                   RAFT_OK) {
            }
        });
        process_ = getpid();
    }

private:
    bool has_thread() const { return process_ == getpid(); }

    std::shared_ptr<raft_client> handle_;
    std::mutex starting_;
    std::thread *thread_ = nullptr;
    pid_t process_ = 0;
};

} // namespace detail

/// A client for a group. Each command is applied at most once, in call order. This class is thread-safe.
///
/// Callbacks run one at a time, on a thread that is started by the first `async_` call. They may make blocking calls,
/// but must not wait on a future from this client. The destructor fails all pending requests and waits for their
/// callbacks.
class client {
public:
    client() = default;

    /// Creates a client, which connects in the background. `addresses` lists the `client_listen` address of at least
    /// one member.
    static returned<client> connect(const std::string &cluster, const std::vector<std::string> &addresses,
                                    const setting_list &settings = {}) {
        const detail::native_settings native(settings);
        return detail::fetch<raft_client *>([](raft_client *made) { return client(made); }, raft_client_connect,
                                            cluster.c_str(), detail::joined(addresses).c_str(), native.all.data(),
                                            native.all.size());
    }

    /// Proposes a command, retrying as needed. Blocks until it is applied, and returns the result of `apply`.
    returned<answer> propose(bytes_view command, milliseconds timeout = forever) const {
        return detail::call<answer, raft_result *>(raft_client_propose, get(), command.data(), command.size(),
                                                   detail::limit(timeout));
    }

    /// Asynchronous version of propose(). Completes with a raft::answer.
    template <class... Last>
    auto async_propose(proposal command, Last... last) const {
        const auto send = detail::send_one(raft_client_propose_submit, async_handle(), detail::native(command));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }
    template <class... Last>
    auto async_propose(bytes_view command, Last... last) const {
        return async_propose(proposal(command, 0), std::move(last)...);
    }

    /// Runs state_machine::query and blocks until it responds. With raft::waiting(), the state machine may keep the
    /// query pending.
    returned<answer> query(bytes_view request, consistency freshness = linearizable,
                           milliseconds timeout = forever) const {
        return detail::call<answer, raft_result *>(raft_client_query, get(), freshness.kind, freshness.revision,
                                                   request.data(), request.size(), detail::limit(timeout));
    }

    /// Asynchronous version of query(). Completes with a raft::answer.
    template <class... Last>
    auto async_query(bytes_view request, consistency freshness = linearizable, Last... last) const {
        const auto send =
            detail::send_one(raft_client_query_submit, async_handle(), detail::native(freshness, request));
        return detail::submit<answer>(detail::as_answer, send, std::move(last)...);
    }
    template <class Callback, detail::if_callback<Callback, answer> = 0>
    auto async_query(bytes_view request, Callback callback) const {
        return async_query(request, linearizable, std::move(callback));
    }

    /// Returns a number that changes when the group is recovered or bootstrapped again, or 0 until a member responds.
    std::uint64_t lineage() const { return raft_client_lineage(get()); }

    /// Returns when the credentials expire, in seconds since the Unix epoch, or 0 if they never do. Reads their files.
    std::uint64_t credentials_expiry() const { return raft_client_credentials_expiry(get()); }

    /// Fails all pending requests with errc::closed. Another thread may call this to interrupt blocking calls.
    void close() const { raft_client_close(get()); }

private:
    explicit client(raft_client *handle) : opened_(new detail::open_client(handle)) {}

    raft_client *get() const { return opened_ ? opened_->get() : nullptr; }

    /// Returns the handle for an asynchronous call, after starting the callback thread if necessary.
    raft_client *async_handle() const {
        if (opened_) opened_->start_thread();
        return get();
    }

    std::unique_ptr<detail::open_client> opened_;
};

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_CLIENT_HPP
