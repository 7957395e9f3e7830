// Tests a state machine that evaluates commands, on three servers with different dispatch modes.
#include <random>
#include <thread>

#include <raft/evaluate.hpp>

#include "support.hpp"

/// A text to which each command adds a random digit.
class digits : public raft::evaluating_state_machine {
    void evaluate(raft::evaluation &batch) override {
        std::string next = text;
        batch.for_each([&](const raft::command &command) -> raft::evaluated {
            if (command.data == "reject") throw raft::rejected(7, "no");
            next += std::to_string(std::random_device()() % 10);
            if (command.data == "fail") throw std::logic_error("told to fail");
            return {next.substr(next.size() - 1), next};
        });
    }
    raft::bytes apply(const raft::command &command) override {
        CHECK(command.is_effect);
        text += command.data;
        return "ignored";
    }
    raft::bytes query(const raft::query &) const override { return text; }
    raft::snapshot save() const override { return text; }
    void restore(raft::snapshot_reader &reader) override { text = reader.read_to_end(); }

    std::string text;
};

int main() {
    std::vector<raft::server> servers;
    std::vector<raft::group> groups;
    for (std::uint64_t id = 1; id <= 3; id++) {
        servers.push_back(raft::server::open(options_of(id, {{"dispatch", id == 1 ? "host" : "threaded"}})));
        groups.push_back(servers.back().bootstrap_group(1, members(3), std::make_unique<digits>()));
    }
    std::thread dispatcher([&] {
        thrown_by([&] {
            for (;;) servers[0].dispatch(std::chrono::seconds(1));
        });
    });

    std::string text;
    for (raft::group &group : groups) {
        raft::session session = group.new_session();
        CHECK(thrown_by([&] { return session.propose("reject"); }).rejection_code() == 7);
        CHECK(thrown_by([&] { return session.propose("fail"); }).rejection_code() == RAFT_EVALUATION_FAILED);
        const std::string longer = session.propose("add").data;
        CHECK(longer.size() == text.size() + 1 && longer.substr(0, text.size()) == text);
        text = longer;
    }
    for (raft::group &group : groups) CHECK(group.query("").data == text);

    servers[0].close();
    dispatcher.join();
}
