/*
 * admin.hpp: offline inspection and recovery of data directories, and secret generation.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_ADMIN_HPP
#define RAFT_ADMIN_HPP

#include <raft/raft.hpp>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// A summary of one group in a data directory. See raft_directory_group in admin.h for the fields.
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
    std::uint64_t entries_after_corruption = 0;
    std::string standing;
};

/// Lists the groups in a data directory without modifying it. The server must not be running.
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
        group.entries_after_corruption = given->entries_after_corruption;
        group.standing = given->standing;
        static_cast<groups *>(user)->push_back(std::move(group));
    };

    groups found;
    raft_error *error = nullptr;
    if (raft_directory_inspect(directory.c_str(), each, &found, &error) != RAFT_OK) {
        return detail::fail<groups>(detail::take(error));
    }
    return found;
}

/// Recovers a group that has permanently lost a majority of its voters, by making this directory's server its only
/// member. Committed entries that this server does not have are lost, so read raft_recovery_warning() first.
///
/// Pass the `group` that inspect_directory returned. Recovery fails if the directory's cluster, server or last entry
/// does not match it. See raft_directory_recover for `revision_floor` and `flags`.
inline returned<void> recover_directory(const std::string &directory, const directory_group &group,
                                        std::uint64_t revision_floor = 0, std::uint32_t flags = 0) {
    return detail::call<void>(raft_directory_recover, directory.c_str(), group.cluster.c_str(), group.server,
                              group.group, group.last_term, group.last_index, revision_floor, flags);
}

/// Generates a secret for a new cluster, for use as the `secret` setting or as the contents of a `secret_file`.
inline returned<std::string> generate_secret() {
    std::array<char, RAFT_SECRET_SIZE> secret{};
    raft_error *error = nullptr;
    if (raft_secret_generate(secret.data(), secret.size(), &error) != RAFT_OK) {
        return detail::fail<std::string>(detail::take(error));
    }
    return std::string(secret.data());
}

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_ADMIN_HPP
