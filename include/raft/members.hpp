/*
 * members.hpp: settings, membership changes and consistency checks. Included by raft.hpp.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_MEMBERS_HPP
#define RAFT_MEMBERS_HPP

#include <raft/state_machine.hpp>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

// ---- Members --------------------------------------------------------------------------------------------------------

/// The priority of a member that should lead only if no other voter can.
inline constexpr std::int32_t last_priority = RAFT_PRIORITY_LAST;

/// Settings for a server, a group or coordination, as name-value pairs such as {{"lease_ms", "200"}}.
using setting_list = std::vector<std::pair<std::string, std::string>>;

namespace detail {

/// Owns a copy of the settings in the form that the C API expects.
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
    /// Adds a server, which may have been a member before.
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

    /// Replaces the group's settings. Omitted settings revert to their defaults.
    static change set_settings(const raft::setting_list &settings) {
        change change(RAFT_CHANGE_SET_SETTINGS, 0);
        change.settings_ = std::make_shared<detail::native_settings>(settings);
        return change;
    }

    /// Resets the group's wall time to match the voters' clocks, even if that moves it backward.
    static change reset_wall_time() { return change(RAFT_CHANGE_RESET_WALL_TIME, 0); }

    /// Returns the equivalent C struct, which points into this object.
    raft_member_change native() const {
        raft_member_change native = native_;
        if (!address_.empty()) native.address = address_.c_str();
        native.metadata = bytes_view(metadata_).data();
        native.metadata_length = metadata_.size();
        if (settings_) {
            native.settings = settings_->all.data();
            native.setting_count = settings_->all.size();
        }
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

/// One replica's response to a consistency check. See raft_replica_digest in admin.h for the fields.
struct replica_digest {
    std::uint64_t server = 0;
    digest_answer answer{};
    bool differs = false;
    raft::digest digest;
    std::uint32_t sessions = 0;
};

/// The result of a consistency check, with each replica's digest at the same log index.
struct consistency_check {
    std::uint64_t index = 0;
    check_result result{};
    std::vector<replica_digest> replicas;
};

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_MEMBERS_HPP
