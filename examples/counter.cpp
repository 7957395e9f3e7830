// A counter replicated across three servers. Build it, then start three processes: `./counter 1`, `./counter 2` and
// `./counter 3`. If you kill one of them, the other two continue.
//
//   c++ -std=c++23 -pthread -Iinclude examples/counter.cpp target/release/libraft.a -o counter

#include <iostream>
#include <thread>
#include <raft/raft.hpp>

// The replicated state. Every server applies the same commands in the same order.
class counter : public raft::state_machine {
    std::uint64_t total = 0;

    raft::bytes apply(const raft::command &command) override {
        total += command.data.size();
        return std::to_string(total);
    }

    raft::snapshot save() const override { return std::to_string(total); }

    void restore(raft::snapshot_reader &reader) override {
        const std::string text(reader.read_to_end());
        total = std::stoull(text);
    }
};

int main(int argc, char **argv) {
    const std::vector<raft::member> members = {
        {1, "127.0.0.1:7101"},
        {2, "127.0.0.1:7102"},
        {3, "127.0.0.1:7103"},
    };
    const std::size_t id = argc == 2 ? std::stoul(argv[1]) : 1;
    const raft::member &self = members.at(id - 1);

    // The first run bootstraps the group, and later runs resume from the data directory.
    const std::string directory = "counter-" + std::to_string(self.id);
    auto server = raft::server::open({"example", self.id, directory, self.address});
    auto group = server.bootstrap_group(1, members, std::make_unique<counter>());

    // Increment the counter once a second. The session applies each command exactly once.
    auto session = group.new_session();
    for (;;) {
        std::cout << session.propose("+").data << std::endl;
        std::this_thread::sleep_for(std::chrono::seconds(1));
    }
}
