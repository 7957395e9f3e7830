/*
 * detail/calls.hpp: helpers for calling the C API. Not part of the public API.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_DETAIL_CALLS_HPP
#define RAFT_DETAIL_CALLS_HPP

#include <raft/members.hpp>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

namespace detail {

/// Converts a timeout for the C API, where -1 means no timeout.
inline std::int64_t limit(milliseconds time) {
    if (time == forever) return -1;
    return time.count() < 0 ? 0 : std::int64_t{time.count()};
}

/// Frees a C object when it goes out of scope.
template <class Object>
using owned = std::unique_ptr<Object, void (*)(Object *)>;

// Each `take` overload converts a C object to its C++ equivalent and frees the original.

inline error take(raft_error *given) {
    const owned<raft_error> guard(given, raft_error_free);
    return error(static_cast<errc>(raft_error_code(given)), raft_error_message(given),
                 static_cast<outcome>(raft_error_outcome(given)), raft_error_leader(given),
                 raft_error_rejection_code(given));
}

inline answer take(raft_result *given) {
    const owned<raft_result> guard(given, raft_result_free);
    return {bytes(text(raft_result_data(given), raft_result_length(given))), raft_result_revision(given),
            raft_result_term(given)};
}

inline consistency_check take(raft_consistency_check *given) {
    const owned<raft_consistency_check> guard(given, raft_consistency_check_free);
    consistency_check check{
        raft_consistency_check_index(given), static_cast<check_result>(raft_consistency_check_result(given)), {}};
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
    const owned<raft_members> guard(given, raft_members_free);
    std::vector<member> members;
    for (std::size_t i = 0; i < raft_members_count(given); i++) members.push_back(from_c(*raft_members_at(given, i)));
    return members;
}

/// Calls a C function whose last parameters are `out` and `error`, and converts `out`.
template <class Out, class Convert, class Function, class... Arguments, class T = std::invoke_result_t<Convert, Out>>
returned<T> fetch(Convert convert, Function function, Arguments... arguments) {
    Out out{};
    raft_error *error = nullptr;
    if (function(arguments..., &out, &error) != RAFT_OK) return fail<T>(take(error));
    return convert(out);
}

/// Calls a C function whose last parameters are `out` (unless T is void) and `error`.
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

inline std::string take_text(raft_result *given) {
    return take(given).data;
}

inline raft_metrics from_c(const raft_metrics &metrics) {
    return metrics;
}
using raft::from_c;

/// Calls a C function that fills in a struct with a `size` field.
template <class Info, class Handle, class Function>
auto status(Function function, Handle *handle) -> returned<decltype(from_c(Info()))> {
    Info info{};
    info.size = sizeof info;
    raft_error *error = nullptr;
    if (function(handle, &info, &error) != RAFT_OK) return fail<decltype(from_c(Info()))>(take(error));
    return from_c(info);
}

/// Owns a server handle and its log callback.
struct open_server {
    raft_server *handle = nullptr;
    std::function<void(raft::log_level, std::uint64_t, std::string_view)> log;

    ~open_server() { raft_server_free(handle, nullptr); }
};

/// Deleter for handles. A group is freed only if it has stopped, because pending requests may still need the handle of
/// a running group.
struct handle_deleter {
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

/// Joins addresses with commas, as the C API expects.
inline std::string joined(const std::vector<std::string> &addresses) {
    std::string all;
    for (const std::string &address : addresses) all += (all.empty() ? "" : ",") + address;
    return all;
}

// These functions build the options for starting a group. The options point into the vectors passed in.

inline raft_group_options starting(std::uint64_t id, std::uint32_t mode) {
    raft_group_options start{};
    start.size = sizeof start;
    start.member_stride = sizeof(raft_member);
    start.group = id;
    start.mode = mode;
    return start;
}

inline raft_group_options restarting(std::uint64_t id) {
    return starting(id, RAFT_START_RESTART);
}

inline raft_group_options restoring(std::uint64_t id, const std::string &backup_path, std::uint64_t backup_group) {
    raft_group_options start = starting(id, RAFT_START_RESTORE);
    start.backup_path = backup_path.c_str();
    start.backup_group = backup_group;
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

} // namespace detail

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_DETAIL_CALLS_HPP
