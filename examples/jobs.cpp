// A job queue on three servers, in C++. Build it, run it with 1, 2 and 3, and type commands into any of them.
//
//   c++ -std=c++17 -pthread -Iinclude examples/jobs.cpp target/release/libraft.a -o jobs
//
//   add TEXT    adds a job, and prints its number
//   take        takes the oldest job, for 30 seconds: then another worker may take it
//   done TOKEN  removes the job that `take` gave with this token
//   list        prints all jobs
//
// `jobs test` runs the state machine in simulated clusters, and needs no server.

#include <raft/raft.hpp>

#include <iostream>
#include <map>
#include <sstream>

using namespace std::chrono_literals;

class jobs : public raft::state_machine {
    struct entry {
        std::string text;
        std::uint64_t token = 0;             // The revision of the command that took the job; 0 if it is free.
        std::chrono::nanoseconds deadline{}; // When the job is free again.
    };
    std::map<std::uint64_t, entry> queue; // By the revision of the command that added the job.

    raft::bytes apply(const raft::command &command) override {
        const std::size_t space = std::min(command.data.find(' '), command.data.size());
        const std::string verb(command.data.substr(0, space));
        const std::string rest(command.data.substr(std::min(space + 1, command.data.size())));
        if (verb == "add") {
            queue[command.revision].text = rest;
            return "job " + std::to_string(command.revision);
        }
        if (verb == "take") {
            for (auto &[number, job] : queue) {
                // The time is that of the group: the same on every server.
                if (job.token != 0 && command.log_time < job.deadline) continue;
                job.token = command.revision;
                job.deadline = command.log_time + 30s;
                return "token " + std::to_string(job.token) + ": " + job.text;
            }
            throw raft::rejected(1, "there is no job to take");
        }
        if (verb == "done") {
            for (auto job = queue.begin(); job != queue.end(); ++job) {
                if (job->second.token == 0 || std::to_string(job->second.token) != rest) continue;
                queue.erase(job);
                return "removed";
            }
            throw raft::rejected(2, "the job is not yours: it was removed, or another worker has taken it");
        }
        throw raft::rejected(3, "expected add TEXT, take, done TOKEN or list");
    }

    raft::bytes query(const raft::query &) const override {
        std::ostringstream out;
        for (const auto &[number, job] : queue) {
            out << "job " << number << (job.token != 0 ? " (taken)" : "") << ": " << job.text << '\n';
        }
        return out.str();
    }

    raft::snapshot save() const override {
        std::ostringstream out;
        for (const auto &[number, job] : queue) {
            out << number << ' ' << job.token << ' ' << job.deadline.count() << ' ';
            out << job.text.size() << ' ' << job.text;
        }
        return out.str();
    }

    void restore(raft::snapshot_reader &reader) override {
        queue.clear();
        std::istringstream in{std::string(reader.rest())};
        std::uint64_t number = 0;
        std::int64_t deadline = 0;
        std::size_t length = 0;
        entry job;
        while (in >> number >> job.token >> deadline >> length) {
            job.deadline = std::chrono::nanoseconds(deadline);
            job.text.resize(length);
            in.ignore(1).read(job.text.data(), static_cast<std::streamsize>(length));
            queue[number] = job;
        }
    }
};

// Replicas must stay equal whatever the commands are, and whenever servers crash.
static int test() {
    raft::simulation simulation;
    simulation.create = [] { return std::make_unique<jobs>(); };
    simulation.command = [](std::uint64_t random) -> std::string {
        const std::string done = "done " + std::to_string(random / 8 % 64);
        const std::string commands[] = {"add paint", "add two words", "take", "take", done};
        return commands[random % 5];
    };
    simulation.query = [](std::uint64_t) { return "list"; };
    const raft::simulation_report report = raft::simulate(simulation);
    std::cout << report.text << std::endl;
    return report.difference == raft::difference::none ? 0 : 1;
}

int main(int argc, char **argv) try {
    if (argc == 2 && argv[1] == std::string("test")) return test();
    const std::vector<raft::member> members = {{1, "127.0.0.1:7201"}, {2, "127.0.0.1:7202"}, {3, "127.0.0.1:7203"}};
    const raft::member &self = members.at(argc == 2 ? std::stoul(argv[1]) - 1 : 0);
    auto server = raft::server::open({"jobs", self.id, "jobs-" + std::to_string(self.id), self.address});
    auto group = server.bootstrap_group(1, members, std::make_unique<jobs>());
    auto session = group.new_session();
    for (std::string line; std::getline(std::cin, line);) {
        try {
            // In a session, a command is applied once, also if the leader fails meanwhile.
            const auto answer = line == "list" ? group.query(line, raft::linearizable, 10s)
                                               : session.propose(line, 10s);
            std::cout << answer.data << std::endl;
        } catch (const raft::error &error) {
            std::cout << error.what() << std::endl;
        }
    }
} catch (const std::exception &error) {
    std::cerr << error.what() << std::endl;
    return 1;
}
