// A program for ThreadSanitizer. The argument selects a data race, or `none`.
//
// The flags are relaxed atomics, which make the accesses happen in a known order without synchronizing them.
#include <thread>

#include "../../raft-ffi/tests/cpp/support.hpp"

using namespace std::chrono_literals;

static std::string race;
static std::uint64_t total;
static std::atomic<bool> has_begun_snapshot, has_applied;

static void wait_for(const std::atomic<bool> &flag) {
    while (!flag.load(std::memory_order_relaxed)) std::this_thread::yield();
}

class counter : public raft::state_machine {
    raft::bytes apply(const raft::command &command) override {
        if (command.data == "reject") throw raft::rejected(1, "a reason that is too long for a small string");
        total++;
        return std::to_string(total);
    }

    raft::snapshot save() const override {
        if (race != "snapshot") return std::to_string(total);

        // The mistake is to read the live state instead of a copy.
        has_begun_snapshot.store(true, std::memory_order_relaxed);
        return [](char *, std::size_t) -> std::size_t {
            if (!has_applied.load(std::memory_order_relaxed)) return raft::snapshot::not_yet;
            return total == 0 ? raft::snapshot::not_yet : 0;
        };
    }

    void restore(raft::snapshot_reader &) override {}
};

int main(int, char **argv) {
    race = argv[1];
    auto server = raft::server::open(options_of(1));
    auto group = server.bootstrap_group(1, members(1), std::make_unique<counter>());
    const auto announce = [](raft::result<raft::answer>) { has_applied.store(true, std::memory_order_relaxed); };

    if (race == "apply") {
        // The mistake is to read the state while another thread may be proposing.
        std::thread proposer([&] { group.async_propose("+", announce); });
        wait_for(has_applied);
        CHECK(total == 1);
        proposer.join();
    } else if (race == "snapshot") {
        group.propose("+");
        auto snapshot = group.async_snapshot();
        wait_for(has_begun_snapshot);
        group.async_propose("+", announce);
        snapshot.get();
    } else {
        // The library orders all of these accesses.
        auto session = group.new_session();
        for (std::uint64_t round = 0; round < 300; round++) {
            total = 10 * round;
            session.propose("+");
            session.async_propose("+").get();
            CHECK(total == 10 * round + 2);
            CHECK(std::strlen(thrown_by([&] { return group.async_propose("reject").get(); }).what()) > 20);
        }
        group.snapshot();
    }
}
