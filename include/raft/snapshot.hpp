/*
 * snapshot.hpp: types for writing and reading snapshots. Included by raft.hpp.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_SNAPSHOT_HPP
#define RAFT_SNAPSHOT_HPP

#include <raft/result.hpp>

#include <filesystem>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// The return value of state_machine::save: the whole state as bytes, a function that streams it in chunks, or files.
class snapshot {
public:
    /// Creates a snapshot that consists only of the files that you add to it.
    snapshot() : snapshot(bytes()) {}

    /// Creates a snapshot from the complete serialized state.
    template <class Bytes, std::enable_if_t<std::is_convertible_v<Bytes &&, bytes>, int> = 0>
    snapshot(Bytes &&state) : snapshot(whole{std::forward<Bytes>(state)}) {}

    /// Creates a streaming snapshot for a large state. The library calls `write(char *buffer, std::size_t capacity)`
    /// repeatedly. Each call returns the number of bytes written, `not_yet`, or 0 when the snapshot is complete.
    ///
    /// These calls run on another thread while commands are being applied, so `write` must either own the data it reads
    /// or share it with `apply` using copy-on-write.
    template <class Write, std::enable_if_t<std::is_invocable_v<Write &, char *, std::size_t>, int> = 0>
    snapshot(Write write) : source_(std::make_unique<written<Write>>(std::move(write))) {}

    /// Adds a file, or a directory and all files under it; see raft_snapshot_files_add. The library reads the file
    /// after `write` has returned 0, so `write` may create it. The file must not change until `write` is destroyed.
    void add_file(std::string name, std::string path) { files_.emplace_back(std::move(name), std::move(path)); }

    /// Like add_file(), for a copy that was made only for this snapshot, such as a database checkpoint. The file or
    /// directory is removed when the snapshot is complete or abandoned. That can be after the next call of `save`, so
    /// use a new path each time. If the process dies first, the copy remains, so remove such copies at startup.
    void add_temporary_file(std::string name, std::string path) {
        temporary_paths_.emplace_back(new std::string(path), [](const std::string *removed) {
            std::error_code ignored;
            std::filesystem::remove_all(*removed, ignored);
            delete removed;
        });
        add_file(std::move(name), std::move(path));
    }

    /// Returns the names and paths of the files that have been added.
    const std::vector<std::pair<std::string, std::string>> &files() const { return files_; }

    /// Returned by `write` when no data is available yet, for example while a child process is writing the state. The
    /// library calls `write` again after a few milliseconds. The value differs from -1 so that it cannot be confused
    /// with a read(2) error.
    static constexpr std::size_t not_yet = static_cast<std::size_t>(-2);

    returned<std::size_t> write(char *buffer, std::size_t capacity) { return source_->write(buffer, capacity); }

private:
    struct source {
        virtual ~source() = default;
        virtual returned<std::size_t> write(char *buffer, std::size_t capacity) = 0;
    };
    template <class Write>
    struct written final : source {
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
    // Declared first, so that the files are removed after the source, which may still have them open, is destroyed.
    std::vector<std::unique_ptr<const std::string, void (*)(const std::string *)>> temporary_paths_;
    std::unique_ptr<source> source_;
    std::vector<std::pair<std::string, std::string>> files_;
};

/// Reads a complete, verified snapshot in state_machine::restore.
class snapshot_reader {
public:
    explicit snapshot_reader(raft_snapshot_reader *reader) : reader_(reader) {}

    /// Returns all remaining bytes. The view is valid until `restore` returns.
    returned<std::string_view> read_to_end() {
        const std::uint8_t *data = nullptr;
        std::size_t length = 0;
        if (raft_snapshot_reader_read_to_end(reader_, &data, &length) != RAFT_OK) {
            return detail::fail<std::string_view>(error(errc::io, "the snapshot cannot be read"));
        }
        return detail::text(data, length);
    }

    /// Reads up to `capacity` bytes and returns the number read, which is less than `capacity` only at the end.
    returned<std::size_t> read(void *buffer, std::size_t capacity) {
        std::size_t length = 0;
        if (raft_snapshot_reader_read(reader_, buffer, capacity, &length) != RAFT_OK) {
            return detail::fail<std::size_t>(error(errc::io, "the snapshot cannot be read"));
        }
        return length;
    }

    /// Returns the path of a directory containing copies of the snapshot's files, or an empty string if the snapshot
    /// does not contain files. See raft_snapshot_reader_directory.
    returned<std::string> directory() {
        const char *path = nullptr;
        if (raft_snapshot_reader_directory(reader_, &path) != RAFT_OK) {
            return detail::fail<std::string>(
                error(errc::io, "cannot extract the snapshot's files: check whether the disk is full"));
        }
        return std::string(path == nullptr ? "" : path);
    }

    /// Returns the group's revision at the snapshot, which can be higher than that of the last command it covers.
    std::uint64_t revision() const { return raft_snapshot_reader_revision(reader_); }

    /// Returns the term of the last entry that the snapshot covers.
    std::uint64_t term() const { return raft_snapshot_reader_term(reader_); }

    /// Returns the group's version at the snapshot.
    std::uint32_t version() const { return raft_snapshot_reader_version(reader_); }

    /// Returns the size of the snapshot in bytes.
    std::uint64_t length() const { return raft_snapshot_reader_length(reader_); }

private:
    raft_snapshot_reader *reader_;
};

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_SNAPSHOT_HPP
