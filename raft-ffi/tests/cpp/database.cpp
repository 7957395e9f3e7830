// Tests what a state machine on top of a database relies on: file-based snapshots, and no digest unless it is needed.
#include <fstream>

#include "support.hpp"

static int digests;
static bool has_digest, has_restored;
static std::atomic<int> warnings;

class database : public raft::state_machine {
    raft::bytes apply(const raft::command &) override { return ""; }

    raft::snapshot save() const override {
        std::filesystem::create_directory("checkpoint");
        std::ofstream("checkpoint/table") << "rows";
        std::ofstream("permanent") << "more";

        raft::snapshot snapshot;
        snapshot.add_temporary_file("copy", "checkpoint");
        snapshot.add_file("other", "permanent");
        return snapshot;
    }

    void restore(raft::snapshot_reader &reader) override {
        std::string rows, more;
        std::ifstream(reader.directory() + "/copy/table") >> rows;
        std::ifstream(reader.directory() + "/other") >> more;
        has_restored = rows + more == "rowsmore" && reader.length() == 0;
    }

    std::optional<raft::digest> digest() const override {
        digests++;
        return has_digest ? std::optional<raft::digest>(1) : std::nullopt;
    }
};

int main() {
    raft::options options = options_of(1, {{"consistency_check_interval_ms", "off"}});
    options.log = [](raft::log_level, std::uint64_t, std::string_view message) {
        warnings += message.find("`digest`") != message.npos;
    };

    for (int start = 0; start < 2; start++) {
        auto server = raft::server::open(options);
        auto group = server.bootstrap_group(1, members(1), std::make_unique<database>());
        group.propose("+");
        group.snapshot();
        CHECK(digests == 0 && has_restored == (start == 1));

        if (start == 1) {
            CHECK(group.check_consistency().replicas.at(0).answer == raft::digest_answer::unable);
            has_digest = true;
            CHECK(group.check_consistency().replicas.at(0).answer == raft::digest_answer::given);
        }
        server.close();
        CHECK(!std::filesystem::exists("checkpoint") && std::filesystem::exists("permanent"));
    }
    CHECK(digests == 2 && warnings == 0);
}
