/*
 * detail/callbacks.hpp: adapts a state_machine to the C callbacks. Not part of the public API.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_DETAIL_CALLBACKS_HPP
#define RAFT_DETAIL_CALLBACKS_HPP

#include <raft/submit.hpp>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

namespace detail {

/// The C callbacks for a state machine. Exceptions never escape from these functions.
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
        table.digest = digest;
        table.validate = validate;
        table.completed = complete;
        table.event = event;
        table.deadline = deadline;
        table.upgrade = upgrade;
        table.set_group_version = set_group_version;
        table.evaluate = machine->raft_evaluate_callback();

        table.version = machine->version();
        table.oldest_version = machine->oldest_version();

        table.user = machine.release();
        return table;
    }

    static state_machine &machine(void *user) { return *static_cast<state_machine *>(user); }

    static void destroy(void *user) noexcept { delete static_cast<state_machine *>(user); }

    static std::size_t apply(void *user, const raft_command *commands, std::size_t count,
                             raft_apply_results *results) noexcept {
        batch batch(commands, count, results);
        const result<void> applied = attempt<void>([&] { return machine(user).apply_batch(batch); });
        if (applied) return count;

        raft_fail(applied.error().what());
        // Return less than `count` even if every command has a result, so that the library detects the failure.
        return batch.answered() < count ? batch.answered() : count - 1;
    }

    static void set_group_version(void *user, std::uint32_t version) noexcept {
        machine(user).set_group_version(version);
    }

    static std::int32_t upgrade(void *user, std::uint32_t to, std::uint64_t revision) noexcept {
        const result<void> upgraded = attempt<void>([&] { return machine(user).upgrade(to, revision); });
        return upgraded ? 0 : raft_fail(upgraded.error().what());
    }

    static void deadline(void *user, raft_time *next) noexcept {
        const raft::deadline given = machine(user).deadline();
        const auto count = [](std::chrono::nanoseconds at) {
            return static_cast<std::uint64_t>(at.count() < 0 ? 0 : at.count());
        };
        if (given.log_time) next->log_time = count(*given.log_time);
        if (given.wall_time) next->wall_time = count(given.wall_time->time_since_epoch());
    }

    static std::int32_t query(void *user, const raft_query *given, raft_reply *reply) noexcept {
        const raft::query query{given->revision,
                                std::chrono::nanoseconds(given->log_time),
                                wall_time(std::chrono::nanoseconds(given->wall_time)),
                                text(given->data, given->length),
                                given->client == nullptr ? "" : given->client,
                                given->may_wait != 0,
                                given->waited_through};

        const result<bytes> answered = attempt<bytes>([&] { return machine(user).query(query); });
        if (!answered || !query.awaited) return answer(reply, answered);
        return raft_reply_wait(reply, bytes_view(*query.awaited).data(), query.awaited->size());
    }

    static void validate(void *user, const raft_command *commands, std::size_t count,
                         raft_apply_results *results) noexcept {
        batch batch(commands, count, results);
        for (std::size_t i = 0; i < count; i++) {
            const result<void> checked = attempt<void>([&] { return machine(user).validate(batch[i]); });
            if (checked) continue;
            if (checked.error().code() != errc::rejected) {
                raft_fail(checked.error().what());
                return;
            }
            batch.reject(i, checked.error());
        }
    }

    /// Stores a response, or reports the error.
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
        // If the library rejects a file, it aborts the snapshot and reports the reason itself.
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

    static void event(void *user, const raft_event *given) noexcept { machine(user).event(from_c(*given)); }

    static std::int32_t digest(void *user, std::uint8_t *out) noexcept {
        const auto digest = attempt<std::optional<raft::digest>>([&] { return machine(user).digest(); });
        if (!digest) return raft_fail(digest.error().what());
        if (!digest->has_value()) return RAFT_ERR_UNAVAILABLE;
        std::memcpy(out, (*digest)->bytes.data(), RAFT_DIGEST_BYTES);
        return 0;
    }
};

} // namespace detail

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_DETAIL_CALLBACKS_HPP
