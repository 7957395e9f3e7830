// Tests a server that follows its placements: it is invited to a group, removed, discards the group, and returns.
#include "support.hpp"

class counter : public raft::state_machine {
    int count = 0;

    raft::bytes apply(const raft::command &) override { return std::to_string(++count); }
    raft::snapshot save() const override { return raft::bytes(); }
    void restore(raft::snapshot_reader &) override {}
};

static void wait_for(raft::server &server, raft::placement wanted) {
    for (;;) {
        const auto next = server.next_placement(std::chrono::seconds(60));
        CHECK(next && next->group == 7);
        if (next->placement == wanted) return;
    }
}

int main() {
    auto first = raft::server::open(options_of(1)), second = raft::server::open(options_of(2));
    auto group = first.bootstrap_group(7, members(1), std::make_unique<counter>());
    CHECK(second.placements().empty() && !second.next_placement(std::chrono::milliseconds(0)));

    for (int round = 1; round <= 2; round++) {
        group.propose("+");
        auto added = std::async(std::launch::async, [&] { group.change_members({raft::change::add(members(2)[1])}); });
        wait_for(second, raft::placement::invited);
        auto joined = second.restart_group(7, std::make_unique<counter>());
        added.get();
        CHECK(joined.propose("+").data == std::to_string(2 * round));

        joined.change_members({raft::change::remove(2)});
        wait_for(second, raft::placement::removed);
        second.discard_group(7, std::chrono::seconds(60));
        CHECK(second.placements().size() == 1 && second.placements()[0].placement == raft::placement::discarded);
    }
}
