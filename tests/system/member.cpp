// A server of the system test. See member.py for the arguments and requests, and services.py for the state machine.
#include <iostream>
#include <map>
#include <random>
#include <set>
#include <sstream>
#include <thread>

#include <raft/coordination.hpp>
#include <raft/evaluate.hpp>

#include "controls.h"

using namespace std::chrono_literals;
using words = std::vector<std::string>;

constexpr auto timeout = 20s;

static words split(std::string_view text, char separator) {
    words parts;
    std::istringstream stream{std::string(text)};
    for (std::string part; std::getline(stream, part, separator);) parts.push_back(part);
    return parts;
}

static std::string join(const words &parts, std::size_t start) {
    std::string text;
    for (std::size_t i = start; i < parts.size(); i++) text += (i == start ? "" : " ") + parts[i];
    return text;
}

template <class Base>
class machine : public Base {
public:
    machine(std::uint32_t version, const volatile controls *faults) : newest_version(version), faults(faults) {}

protected:
    std::uint32_t version() const noexcept override { return newest_version; }

    void apply_batch(raft::batch &batch) override {
        std::this_thread::sleep_for(faults->apply_delay_ms * 1ms);
        while (faults->is_hung) std::this_thread::sleep_for(10ms);
        if (faults->is_failing) throw std::runtime_error("the test made this state machine fail");
        Base::apply_batch(batch);
    }

    raft::bytes apply(const raft::command &command) override {
        const auto append = [&](const std::string &key, const std::string &token) {
            logs[key].push_back(token);
            command.wake(key);
        };
        for (; !timers.empty() && std::get<0>(*timers.begin()) <= command.log_time; timers.erase(timers.begin())) {
            append(std::get<1>(*timers.begin()), std::get<2>(*timers.begin()));
        }
        if (command.is_tick) return "";

        const words word = split(command.data, ' ');
        if (word[0] == "append") append(word[1], word[2]);
        if (word[0] == "later") timers.emplace(command.log_time + std::stoi(word[3]) * 1ms, word[1], word[2]);
        if (word[0] == "refuse") throw raft::rejected(1, "refused");
        return "";
    }

    raft::deadline deadline() const override {
        return timers.empty() ? raft::deadline() : std::get<0>(*timers.begin());
    }

    raft::bytes query(const raft::query &query) const override {
        static const words empty;
        const words word = split(query.data, ' ');
        const words &log = logs.count(word[1]) ? logs.at(word[1]) : empty;
        const std::size_t number = std::stoul(word[2]);

        if (word[0] == "last") return log.empty() ? "" : log.back();
        if (word[0] == "blob") return std::string(number, '\0');
        return query.may_wait && log.size() <= number ? query.wait(word[1]) : join(log, number);
    }

    std::string serialize() const {
        std::string text;
        for (const auto &[key, log] : logs) text += "log " + key + " " + join(log, 0) + "\n";
        for (const auto &[at, key, token] : timers)
            text += join({"timer", std::to_string(at.count()), key, token}, 0) + "\n";
        return text;
    }

    raft::snapshot save() const override { return serialize(); }

    void restore(raft::snapshot_reader &reader) override {
        std::this_thread::sleep_for(faults->restore_delay_ms * 1ms);
        logs.clear();
        timers.clear();
        for (const std::string &line : split(reader.read_to_end(), '\n')) {
            const words word = split(line, ' ');
            if (word[0] == "log") logs[word[1]].assign(word.begin() + 2, word.end());
            if (word[0] == "timer") timers.emplace(std::stoll(word[1]), word[2], word[3]);
        }
    }

    /// Adler-32, which Python has built in.
    std::optional<raft::digest> digest() const override {
        std::uint32_t low = 1, high = 0;
        for (const unsigned char byte : serialize()) {
            low = (low + byte) % 65521;
            high = (high + low) % 65521;
        }
        return high << 16 | low;
    }

    const std::uint32_t newest_version;
    const volatile controls *const faults;
    std::map<std::string, words> logs;
    std::set<std::tuple<std::chrono::nanoseconds, std::string, std::string>> timers;
};

/// See EvaluatingMachine in services.py.
class evaluating_machine : public machine<raft::evaluating_state_machine> {
public:
    using machine::machine;

private:
    void evaluate(raft::evaluation &batch) override {
        if (batch[0].is_tick) {
            std::size_t count = 0;
            for (const auto &timer : timers) {
                if (std::get<0>(timer) <= batch[0].log_time) batch.set_effect(count++, "fire");
            }
            return;
        }

        std::map<std::string, std::size_t> added;
        batch.for_each([&](const raft::command &command) -> raft::evaluated {
            words word = split(command.data, ' ');
            if (word[0] == "refuse") throw raft::rejected(1, "refused");
            if (word[0] == "append") {
                word.push_back(std::to_string(length(word[1]) + added[word[1]]++));
            } else if (word[0] == "later") {
                const auto at = command.log_time + std::stoi(word[3]) * 1ms;
                word[3] = std::to_string(at.count() + std::random_device()() % 1'000'000);
            } else {
                return {};
            }
            return {join(word, 0), ""};
        });
    }

    raft::bytes apply(const raft::command &command) override {
        words word = split(command.data, ' ');
        if (!command.is_effect || (word[0] == "append" && std::stoul(word[3]) != length(word[1]))) {
            throw std::logic_error("the effect was made for another state");
        }
        if (word[0] == "later") {
            timers.emplace(std::stoll(word[3]), word[1], word[2]);
            return "";
        }

        if (word[0] == "fire") {
            word = {"append", std::get<1>(*timers.begin()), std::get<2>(*timers.begin())};
            timers.erase(timers.begin());
        }
        logs[word[1]].push_back(word[2]);
        command.wake(word[1]);
        return "";
    }

    std::size_t length(const std::string &key) const { return logs.count(key) ? logs.at(key).size() : 0; }
};

static std::unique_ptr<raft::state_machine> new_machine(bool evaluates, std::uint32_t version,
                                                        const volatile controls *faults) {
    if (evaluates) return std::make_unique<evaluating_machine>(version, faults);
    return std::make_unique<machine<raft::state_machine>>(version, faults);
}

template <class Respond>
static void serve(Respond respond) {
    std::cout << "ready" << std::endl;
    for (std::string line; std::getline(std::cin, line);) {
        try {
            const std::string result = respond(split(line, ' '));
            std::cout << "ok " << result << std::endl;
        } catch (const raft::error &error) {
            const bool is_known = error.outcome() == raft::outcome::not_applied;
            std::cout << (is_known ? "not-applied " : "unknown ") << error.what() << std::endl;
        }
    }
}

static void serve_coordination(const raft::kv &kv) {
    serve([&](const words &word) -> std::string {
        if (word[0] == "last") {
            const raft::listing found = kv.txn({raft::op::get("last/" + word[1])}, timeout);
            return found.items.empty() ? "" : found.items[0].value;
        }
        const std::string &key = word[1], &token = word[2];
        kv.txn({raft::op::put("last/" + key, token), raft::op::put("log/" + key + "/" + token, token)}, timeout);
        return "";
    });
}

static void serve_machine(raft::group &group) {
    raft::session session = group.new_session();
    serve([&](const words &word) {
        if (word[0] == "append") return session.propose(join(word, 0), timeout).data;
        return group.query(join(word, 0) + " 0", raft::linearizable, timeout).data;
    });
}

int main(int argc, char **argv) try {
    const words argument(argv, argv + argc);
    raft::options options{"system", std::stoull(argument[2]), argument[3], argument[4]};
    for (auto setting = argument.begin() + 10; setting != argument.end(); ++setting) {
        options.settings.emplace_back(setting->substr(0, setting->find('=')), setting->substr(setting->find('=') + 1));
    }
    options.log_level = raft::log_level::info;
    options.log = [](raft::log_level level, std::uint64_t, std::string_view message) {
        const std::chrono::duration<double> now = std::chrono::system_clock::now().time_since_epoch();
        const char *severity = level == raft::log_level::info ? " INFO: " : " WARNING: ";
        std::cerr << std::to_string(now.count()) + severity + std::string(message) + "\n";
    };

    std::vector<raft::member> members;
    words contacts;
    for (const std::string &peer : split(argument[6] == "-" ? "" : argument[6], ',')) {
        members.push_back({std::stoull(peer), split(peer, '=')[1]});
        contacts.push_back(members.back().address);
    }

    const bool joins = argument[5] == "join";
    auto server = raft::server::open(options);
    if (argument[1] == "coordination") {
        serve_coordination(joins ? raft::kv::join(server, 1, contacts) : raft::kv::bootstrap(server, 1, members));
        return 0;
    }

    static const controls no_faults{};
    const raft::setting_list settings{{"lease_ms", "200"}, {"max_sessions", argument[9]}};
    std::vector<raft::group> groups;
    for (const std::string &name : split(argument[7], ',')) {
        const std::uint64_t id = std::stoull(name);
        const auto faults = id == 1 ? map_controls() : &no_faults;
        auto state = new_machine(argument[1] == "evaluating", std::stoul(argument[8]), faults);
        groups.push_back(joins ? server.join_group(id, contacts, std::move(state))
                               : server.bootstrap_group(id, members, std::move(state), settings));
    }
    serve_machine(groups.front());
} catch (const std::exception &error) {
    std::cerr << "ERROR: " << error.what() << std::endl;
    return 1;
}
