/*
 * coordination.hpp: keys, watches, leases, elections and locks, for C++17 and later.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 *
 *   auto server = raft::server::open({"example", id, directory, address});
 *   auto kv = raft::kv::bootstrap(server, 1, members);
 *   for (;;) {
 *       const std::uint64_t token = kv.acquire("primary", address, {10s});
 *       while (!kv.wait_lost(token, 1s)) work(token);
 *   }
 *
 * Each method wraps the raft_kv_..., raft_lease_... or raft_lock_... function of the same name; see coordination.h for
 * the full reference. Errors work as described in raft.hpp. See docs/developing/coordination.md for a guide.
 */
#ifndef RAFT_COORDINATION_HPP
#define RAFT_COORDINATION_HPP

#include <raft/coordination.h>
#include <raft/raft.hpp>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// A key and its value, or a change to a key. See raft_item for the fields.
struct item {
    std::string key;
    bytes value;
    std::uint64_t revision = 0;
    std::uint64_t created = 0;
    std::uint64_t lease = 0;
    bool is_lock = false;
    bool is_deleted = false;
};

/// The items that a transaction read, or the changes that a watch returned. A watch can resume after `revision`.
struct listing {
    std::uint64_t revision = 0;
    std::vector<item> items;
};

/// One operation in a transaction: a read, a write or a condition.
class op {
public:
    static op get(std::string key) { return {RAFT_OP_GET, std::move(key)}; }

    /// Lists the keys that start with `prefix` and sort after `start_after`, up to `limit` keys (0 means no limit).
    static op list(std::string prefix, std::string start_after = {}, std::uint64_t limit = 0) {
        op list(RAFT_OP_LIST, std::move(prefix));
        list.start_after_ = std::move(start_after);
        list.limit_ = limit;
        return list;
    }
    static op put(std::string key, bytes_view value, std::uint64_t of_lease = 0) {
        return {RAFT_OP_PUT, std::move(key), value, 0, of_lease};
    }

    /// Sets the value without changing the key's lease. This also acts as a condition that the key exists.
    static op put_keeping_lease(std::string key, bytes_view value) {
        return {RAFT_OP_PUT_KEEPING_LEASE, std::move(key), value};
    }
    static op erase(std::string key) { return {RAFT_OP_DELETE, std::move(key)}; }
    static op erase_prefix(std::string prefix) { return {RAFT_OP_DELETE_PREFIX, std::move(prefix)}; }
    static op if_revision(std::string key, std::uint64_t revision) {
        return {RAFT_OP_IF_REVISION, std::move(key), {}, revision};
    }
    static op if_absent(std::string key) { return if_revision(std::move(key), 0); }
    static op if_exists(std::string key) { return {RAFT_OP_IF_EXISTS, std::move(key)}; }
    static op if_value(std::string key, bytes_view value) { return {RAFT_OP_IF_VALUE, std::move(key), value}; }
    static op if_lease(std::uint64_t id) { return {RAFT_OP_IF_LEASE, {}, {}, 0, id}; }

private:
    friend class kv;
    op(std::uint32_t kind, std::string key, bytes_view value = {}, std::uint64_t revision = 0, std::uint64_t id = 0)
        : kind_(kind), key_(std::move(key)), value_(std::string_view(value)), revision_(revision), lease_(id) {}

    std::uint32_t kind_;
    std::string key_;
    bytes value_;
    std::uint64_t revision_;
    std::uint64_t lease_;
    std::string start_after_;
    std::uint64_t limit_ = 0;
};

/// How long a lease lasts, and how it is renewed.
struct lease_options {
    milliseconds ttl{};
    /// See RAFT_LEASE_MANUAL.
    bool is_manual = false;
    /// See RAFT_LEASE_MAY_END_EARLY. Safe only if every resource that the lease protects rejects older fencing tokens.
    bool may_end_early = false;
};

/// Provides access to a group's keys, watches, leases, elections and locks. This class is thread-safe. The destructor
/// does not release leases; they remain until they expire.
class kv {
public:
    kv() = default;

    /// Bootstraps a new group with this server as a member, or resumes the group if it exists in the data directory.
    static returned<kv> bootstrap(server &on, std::uint64_t id, const std::vector<member> &members,
                                  const setting_list &given = {}) {
        const std::vector<raft_member> native = detail::native(members);
        const raft_group_options wanted = detail::bootstrapping(id, native);
        return open(given, raft_server_start_coordination, on.get(), &wanted);
    }

    /// Like `bootstrap`, but the new group starts from a group in a backup file. See server::restore_group.
    static returned<kv> restore(server &on, std::uint64_t id, const std::vector<member> &members,
                                const std::string &backup_path, std::uint64_t backup_group,
                                const setting_list &given = {}) {
        const std::vector<raft_member> native = detail::native(members);
        raft_group_options wanted = detail::restoring(id, backup_path, backup_group);
        wanted.members = native.data();
        wanted.member_count = native.size();
        return open(given, raft_server_start_coordination, on.get(), &wanted);
    }

    /// Resumes a group that exists in the data directory.
    static returned<kv> restart(server &on, std::uint64_t id, const setting_list &given = {}) {
        const raft_group_options wanted = detail::restarting(id);
        return open(given, raft_server_start_coordination, on.get(), &wanted);
    }

    /// Joins an existing group. This server becomes a member once the leader adds it.
    static returned<kv> join(server &on, std::uint64_t id, const std::vector<std::string> &contacts,
                             const setting_list &given = {}) {
        const std::vector<const char *> native = detail::native(contacts);
        const raft_group_options wanted = detail::joining(id, native);
        return open(given, raft_server_start_coordination, on.get(), &wanted);
    }

    /// Connects as a client without becoming a member. `addresses` lists the `client_listen` address of at least one
    /// member.
    static returned<kv> connect(const std::string &cluster, const std::vector<std::string> &addresses,
                                const setting_list &given = {}) {
        return open(given, raft_kv_connect, cluster.c_str(), detail::joined(addresses).c_str());
    }

    /// Returns the underlying group, for status and membership changes. Only available on a member.
    returned<raft::group> group() const { return detail::fetch<raft_group *>(raft::group::of, raft_kv_group, get()); }

    /// Executes the operations atomically. If a condition does not hold, the call fails with errc::condition, and the
    /// error's `rejection_code` is the position of that operation.
    returned<listing> txn(const std::vector<op> &ops, milliseconds timeout = forever) const {
        std::vector<raft_op> native;
        for (const op &each : ops) {
            const char *after = checked_c_str(each.start_after_);
            native.push_back({each.kind_, 0, after ? checked_c_str(each.key_) : nullptr, bytes_view(each.value_).data(),
                              each.value_.size(), each.revision_, each.lease_, after && *after ? after : nullptr,
                              each.limit_});
        }
        return detail::fetch<raft_kv_response *>(take, raft_kv_txn, get(), native.data(), native.size(),
                                                 sizeof(raft_op), detail::limit(timeout));
    }

    /// Blocks until keys under `prefix` have changed after the revision `after`, and returns the changes. The listing
    /// is empty if the timeout expires. To continue watching, pass its `revision` as the next `after`. `with` is 0 or
    /// RAFT_WATCH_REQUIRE_LEADER.
    returned<listing> watch(const std::string &prefix, std::uint64_t after, milliseconds timeout = forever,
                            std::uint32_t with = 0) const {
        return detail::fetch<raft_kv_response *>(take, raft_kv_watch, get(), checked_c_str(prefix), after, with,
                                                 detail::limit(timeout));
    }

    /// Requests a new lease and returns its ID.
    returned<std::uint64_t> grant(const lease_options &wanted, milliseconds timeout = forever) const {
        return detail::call<std::uint64_t>(raft_lease_grant, get(), std::int64_t{wanted.ttl.count()}, flags(wanted),
                                           detail::limit(timeout));
    }

    /// Blocks until this client holds the lock. Returns the fencing token, which is also the ID of the lock's lease.
    returned<std::uint64_t> acquire(const std::string &name, bytes_view value, const lease_options &wanted,
                                    milliseconds timeout = forever) const {
        return acquire(name, value, wanted.ttl, flags(wanted), timeout);
    }

    /// Like `acquire`, but fails immediately with errc::lock_held if the lock is already held.
    returned<std::uint64_t> try_acquire(const std::string &name, bytes_view value, const lease_options &wanted,
                                        milliseconds timeout = forever) const {
        return acquire(name, value, wanted.ttl, flags(wanted) | RAFT_LEASE_NO_WAIT, timeout);
    }

    returned<void> renew(std::uint64_t id, milliseconds timeout = forever) const {
        return detail::call<void>(raft_lease_renew, get(), id, detail::limit(timeout));
    }

    returned<void> release(std::uint64_t id, milliseconds timeout = forever) const {
        return detail::call<void>(raft_lease_release, get(), id, detail::limit(timeout));
    }

    /// Returns how much longer this client can rely on a lease, or zero if it is lost. Does not contact other servers.
    milliseconds remaining(std::uint64_t id) const { return milliseconds(raft_lease_remaining_ms(get(), id)); }

    /// Blocks until the lease is lost and returns true, or returns false if `timeout` expires first.
    bool wait_lost(std::uint64_t id, milliseconds timeout = forever) const {
        return raft_lease_wait_lost(get(), id, detail::limit(timeout));
    }

    /// Returns the members, with `id`, `address`, `role` and `is_alive` filled in.
    returned<std::vector<member>> members(milliseconds timeout = forever) const {
        return detail::call<std::vector<member>, raft_members *>(raft_kv_members, get(), detail::limit(timeout));
    }

    /// Returns metrics in the Prometheus text format.
    returned<std::string> metrics(milliseconds timeout = forever) const {
        const auto text = [](raft_kv_response *given) { return take(given).items.front().value; };
        return detail::fetch<raft_kv_response *>(text, raft_kv_metrics, get(), detail::limit(timeout));
    }

    /// Closes the client, as the destructor does. Another thread may call this to interrupt blocking calls.
    void close() const { raft_kv_free(get()); }

private:
    raft_kv *get() const { return handle_.get(); }

    /// Returns NULL, which the library rejects, if the key contains a NUL byte. C would silently truncate such a key.
    static const char *checked_c_str(const std::string &key) {
        return key.find('\0') == key.npos ? key.c_str() : nullptr;
    }

    static std::uint32_t flags(const lease_options &wanted) {
        return (wanted.is_manual ? std::uint32_t{RAFT_LEASE_MANUAL} : 0) |
               (wanted.may_end_early ? std::uint32_t{RAFT_LEASE_MAY_END_EARLY} : 0);
    }

    template <class Function, class... Arguments>
    static returned<kv> open(const setting_list &given, Function function, Arguments... arguments) {
        const detail::native_settings native(given);
        const auto of = [](raft_kv *handle) {
            kv opened;
            opened.handle_.reset(handle);
            return opened;
        };
        return detail::fetch<raft_kv *>(of, function, arguments..., native.all.data(), native.all.size());
    }

    returned<std::uint64_t> acquire(const std::string &name, bytes_view value, milliseconds ttl, std::uint32_t with,
                                    milliseconds timeout) const {
        return detail::call<std::uint64_t>(raft_lock_acquire, get(), checked_c_str(name), value.data(), value.size(),
                                           std::int64_t{ttl.count()}, with, detail::limit(timeout));
    }

    static listing take(raft_kv_response *given) {
        const detail::owned<raft_kv_response> guard(given, raft_kv_response_free);
        listing all{raft_kv_response_revision(given), {}};
        for (std::size_t i = 0; const raft_item *each = raft_kv_response_at(given, i); i++) {
            all.items.push_back({each->key, bytes(detail::text(each->value, each->value_length)), each->revision,
                                 each->created, each->lease, each->is_lock != 0, each->is_deleted != 0});
        }
        return all;
    }

    detail::owned<raft_kv> handle_{nullptr, raft_kv_free};
};

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_COORDINATION_HPP
