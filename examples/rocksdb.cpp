// A replicated key-value store that keeps its data in RocksDB, and uses checkpoints as snapshots. Commands run only on
// the leader, and the group replicates their write batches. Build it (Debian: librocksdb-dev), create a secret, and
// start three servers named a, b and c, each with its own peer address:
//
//   c++ -std=c++23 -pthread -Iinclude examples/rocksdb.cpp target/release/libraft.a -lrocksdb -o rocksdb
//   raftctl secret secret
//   ./rocksdb store-a 127.0.0.1:7501 name=a secret_file=secret initial_members=a=127.0.0.1:7501,b=...,c=...
//
// The database is in store-a/db, and the log is in store-a/raft. To replicate a database that already exists, move it
// to store-a/db and add --adopt to that server's arguments. The other servers start empty and receive a copy. This
// example uses only the default column family, so it cannot open a database that has others.
//
// Each line that you type is a request. The commands are `put KEY VALUE`, `append KEY VALUE`, `delete KEY`, `touch
// KEY`, which stores the time, and `insert PREFIX VALUE`, which chooses a random key. The queries are `get KEY` and
// `list PREFIX`. With the `client_listen` and `client_secret_file` settings, clients can send them too.
//
// See docs/developing/databases.md and docs/developing/evaluation.md for the reasons behind the design.

#include <filesystem>
#include <iostream>
#include <random>

#include <raft/evaluate.hpp>
#include <rocksdb/db.h>
#include <rocksdb/utilities/checkpoint.h>
#include <rocksdb/utilities/write_batch_with_index.h>
#include <unistd.h>

namespace fs = std::filesystem;
using namespace std::chrono_literals;

/// A storage error is an ordinary exception, which stops the group on this server instead of letting it diverge.
static void check(const rocksdb::Status &status) {
    if (!status.ok()) throw std::runtime_error("RocksDB: " + status.ToString());
}

static void sync_directory(const fs::path &path) {
    std::unique_ptr<rocksdb::Directory> directory;
    check(rocksdb::Env::Default()->NewDirectory(path, &directory));
    check(directory->Fsync());
}

struct request {
    explicit request(std::string_view line) : verb(take_word(line)), key(take_word(line)), value(line) {}

    bool is_query() const { return verb == "get" || verb == "list"; }

    static std::string take_word(std::string_view &line) {
        const std::string word(line.substr(0, line.find(' ')));
        line.remove_prefix(std::min(word.size() + 1, line.size()));
        return word;
    }

    std::string verb, key, value;
};

class store : public raft::evaluating_state_machine {
public:
    explicit store(const fs::path &home) : db_path(home / "db"), scratch(home / "scratch") {
        fs::remove_all(scratch); // A crash may have left a checkpoint behind.
        fs::create_directories(scratch);
        open();
    }

private:
    /// Holds the revision of the last command. A request cannot name this key, because it contains a space.
    static constexpr const char *revision_key = "raft revision";

    /// Later commands see the writes of earlier ones through `pending`, which never reaches the database.
    void evaluate(raft::evaluation &batch) override {
        rocksdb::WriteBatchWithIndex pending(rocksdb::BytewiseComparator(), 0, /* overwrite_key */ true);
        batch.for_each([&](const raft::command &command) { return run(request(command.data), pending); });
    }

    /// Only the leader runs a command, so it may use the clock and random numbers, and any release may change it.
    raft::evaluated run(request change, rocksdb::WriteBatchWithIndex &pending) {
        if (change.key.empty()) throw raft::rejected(1, "expected a verb and a key");

        rocksdb::WriteBatch effect;
        if (change.verb == "delete") {
            check(pending.Delete(change.key));
            check(effect.Delete(change.key));
            return {effect.Data(), "ok"};
        }

        if (change.verb == "append") {
            std::string old;
            const rocksdb::Status status = pending.GetFromBatchAndDB(db.get(), {}, change.key, &old);
            if (!status.IsNotFound()) check(status);
            change.value = old + change.value;
        } else if (change.verb == "touch") {
            change.value = std::to_string(std::chrono::system_clock::now().time_since_epoch().count());
        } else if (change.verb == "insert") {
            change.key += std::to_string(random());
        } else if (change.verb != "put") {
            throw raft::rejected(1, "expected put, append, delete, touch, insert, get or list");
        }
        check(pending.Put(change.key, change.value));
        check(effect.Put(change.key, change.value));
        return {effect.Data(), change.key + "=" + change.value};
    }

    /// An effect is a serialized write batch. The revision is stored atomically with it. The write is not synced,
    /// because the library applies the effects again if a power failure loses them.
    raft::bytes apply(const raft::command &command) override {
        if (!command.is_effect) throw std::runtime_error("the group has commands that were not evaluated");
        rocksdb::WriteBatch batch{std::string(command.data)};
        check(batch.Put(revision_key, std::to_string(command.revision)));
        check(db->Write({}, &batch));
        return {};
    }

    raft::bytes query(const raft::query &query) const override {
        const request read(query.data);
        if (read.verb == "get") return get(read.key);
        if (read.verb != "list") throw std::invalid_argument("expected get or list");

        std::string found;
        scan(read.key, [&](const std::string &key, const std::string &value) { found += key + "=" + value + " "; });
        return found;
    }

    std::uint64_t applied_revision() const override {
        if (const std::string revision = get(revision_key); !revision.empty()) return std::stoull(revision);

        // Data without a revision predates the group. Reporting it prevents the library from overwriting it.
        const std::unique_ptr<rocksdb::Iterator> first(db->NewIterator({}));
        first->SeekToFirst();
        check(first->status());
        return first->Valid() ? RAFT_EXISTING_DATA : 0;
    }

    /// A checkpoint consists mostly of hard links. The library copies it while commands continue.
    raft::snapshot save() const override {
        const fs::path path = scratch / std::to_string(++checkpoints);
        raft::snapshot snapshot;
        snapshot.add_temporary_file("db", path);

        rocksdb::Checkpoint *checkpoint = nullptr;
        check(rocksdb::Checkpoint::Create(db.get(), &checkpoint));
        check(std::unique_ptr<rocksdb::Checkpoint>(checkpoint)->CreateCheckpoint(path));
        return snapshot;
    }

    /// A crash leaves the old database, none or the new one. In the first two cases, the library restores again.
    void restore(raft::snapshot_reader &reader) override {
        const fs::path received = fs::path(reader.directory()) / "db";
        db.reset();
        fs::rename(db_path, scratch / "old");
        fs::rename(received, db_path);
        sync_directory(db_path.parent_path());
        fs::remove_all(scratch / "old");
        open();
    }

    /// Hashes the contents with FNV-1a. The files differ between replicas, and std::hash differs between compilers.
    std::optional<raft::digest> digest() const override {
        std::uint64_t hash = 0xcbf29ce484222325;
        const auto add = [&](const std::string &text) {
            for (unsigned char byte : std::to_string(text.size()) + ":" + text) hash = (hash ^ byte) * 0x100000001b3;
        };
        scan("", [&](const std::string &key, const std::string &value) { add(key), add(value); });
        return std::to_string(hash);
    }

    void open() {
        rocksdb::Options options;
        options.create_if_missing = true;
        rocksdb::DB *opened = nullptr;
        check(rocksdb::DB::Open(options, db_path, &opened));
        db.reset(opened);
    }

    /// Returns an empty string for a missing key.
    std::string get(const std::string &key) const {
        std::string value;
        const rocksdb::Status status = db->Get({}, key, &value);
        if (!status.IsNotFound()) check(status);
        return value;
    }

    template <class Visit>
    void scan(const std::string &prefix, Visit visit) const {
        const std::unique_ptr<rocksdb::Iterator> each(db->NewIterator({}));
        for (each->Seek(prefix); each->Valid() && each->key().starts_with(prefix); each->Next()) {
            if (each->key() != revision_key) visit(each->key().ToString(), each->value().ToString());
        }
        check(each->status());
    }

    const fs::path db_path, scratch;
    std::unique_ptr<rocksdb::DB> db;
    mutable std::uint64_t checkpoints = 0;
    std::mt19937_64 random{std::random_device()()};
};

static void serve_standard_input(raft::group &group) {
    auto session = group.new_session();
    for (std::string line; std::getline(std::cin, line);) {
        try {
            const bool is_query = request(line).is_query();
            const auto answer = is_query ? group.query(line, raft::linearizable, 10s) : session.propose(line, 10s);
            std::cout << answer.data << std::endl;
        } catch (const raft::error &error) {
            std::cout << "error: " << error.what() << std::endl;
        }
    }
}

int main(int argc, char **argv) try {
    if (argc < 3) throw std::invalid_argument("usage: rocksdb DIRECTORY ADDRESS [--adopt] SETTING=VALUE...");
    const fs::path home = argv[1];
    fs::create_directories(home);

    raft::options options{"rocksdb", 0, home / "raft", argv[2]};
    options.log = [](raft::log_level, std::uint64_t, std::string_view line) { std::cerr << std::string(line) + "\n"; };
    bool adopts = false;
    for (const std::string &argument : std::vector<std::string>(argv + 3, argv + argc)) {
        const std::size_t equals = argument.find('=');
        if (argument == "--adopt") {
            adopts = true;
        } else {
            options.settings.emplace_back(argument.substr(0, equals), argument.substr(equals + 1));
        }
    }

    // Open the server first, because its lock keeps a second process away from this directory.
    auto server = raft::server::open(options);
    auto machine = std::make_unique<store>(home);
    auto group =
        adopts ? server.adopt_group(1, {}, std::move(machine)) : server.bootstrap_group(1, {}, std::move(machine));

    serve_standard_input(group);
    pause(); // Remain a member after the end of the input. It is safe to stop the process with any signal.
} catch (const std::exception &error) {
    std::cerr << error.what() << std::endl;
    return 1;
}
