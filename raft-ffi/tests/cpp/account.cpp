// Tests a single server: results, rejections, exceptions, callbacks, futures, snapshots, and closing with pending
// requests.
#include "support.hpp"

#include <fstream>
#include <thread>

using namespace std::chrono_literals;

enum { EMPTY = 17 };

static std::atomic<int> alive, open_snapshots;
/// When set, `save` fails.
static std::atomic<bool> save_fails;

/// "+" adds one and "-" subtracts one. The state is padded to a few hundred kilobytes if `large` is set.
class account : public raft::state_machine {
public:
    explicit account(bool is_large = false, std::promise<std::string> *on_stop = nullptr)
        : large(is_large), stopped(on_stop) {
        alive++;
    }
    ~account() override { alive--; }

private:
    bool large;
    std::promise<std::string> *stopped;
    std::int64_t balance = 0;

    std::string text() const { return std::to_string(balance); }

    raft::bytes apply(const raft::command &command) override {
        CHECK(command.revision > 0 && command.term > 0 && command.log_time >= 0ns);
        if (command.data == "text") throw std::runtime_error("the text of an exception");
        if (command.data == "number") throw 7;
        if (command.data == "long") return raft::bytes((8 << 20) + 1, 'x');
        if (command.data == "reason") throw raft::rejected(1, "\xff");
        if (command.data == "-" && balance == 0) throw raft::rejected(EMPTY, "the account is empty");
        balance += command.data == "-" ? -1 : 1;
        return text();
    }
    raft::bytes query(const raft::query &query) const override {
        if (query.data == "fail") throw std::logic_error("no such question");
        return text() + std::string(query.data);
    }
    raft::snapshot save() const override {
        if (save_fails) throw std::runtime_error("the pen is dry");
        if (!large) return text();

        struct counted {
            counted() { open_snapshots++; }
            ~counted() { open_snapshots--; }
        };
        // A move-only function.
        raft::snapshot begun = [line = text() + "\n", left = 200'000, calls = 0,
                                life = std::make_unique<counted>()](char *buffer, std::size_t capacity) mutable {
            if (calls++ < 3) return raft::snapshot::not_yet;
            std::size_t written = 0;
            for (; left > 0 && written + line.size() <= capacity && written < 50'000; left--) {
                written += line.copy(buffer + written, line.size());
            }
            return written;
        };

        std::ofstream("statement") << text();
        begun.add_file("statements/last", "statement");
        return begun;
    }
    void event(const raft::event &event) override {
        if (event.kind == raft::event_kind::group_stopped && stopped) stopped->set_value(std::string(event.message));
    }
    void restore(raft::snapshot_reader &reader) override {
        CHECK(reader.revision() > 0 && reader.term() > 0);
        const std::uint64_t length = reader.length();
        std::string start(large ? 2 : 1, '\0');
        if (large) {
            CHECK(reader.read(start.data(), 2) == 2);
        } else {
            CHECK(reader.read(start.data(), 1) == 1);
        }
        const std::string_view rest = reader.read_to_end();
        CHECK(length == start.size() + rest.size() && length == (large ? 400'000 : 1));
        balance = std::stoll(start);

        std::int64_t stated = -1;
        if (large) std::ifstream(reader.directory() + "/statements/last") >> stated;
        CHECK(large ? stated == balance : reader.directory().empty());
    }
};

static void requests() {
    std::atomic<int> logged = 0;
    raft::options options = options_of(1);
    options.log = [&](raft::log_level, std::uint64_t group, std::string_view message) {
        logged += group == 1 && message.find("leader") != std::string_view::npos;
    };
    options.log_level = raft::log_level::info;
    raft::server server = raft::server::open(options);
    raft::group group = server.bootstrap_group(1, members(1), std::make_unique<account>());
    CHECK(group.wait_for_leader() == 1);
    CHECK(group.propose("+").data == "1");

    // A rejection is a result, so the caller receives the exception that `apply` threw.
    CHECK(group.propose("-", 60s).data == "0");
    const auto rejected = thrown_by<raft::rejected>([&] { return group.propose("-"); });
    CHECK(rejected.rejection_code() == EMPTY && rejected.what() == std::string("the account is empty"));
    CHECK(rejected.code() == raft::errc::rejected && rejected.outcome() == raft::outcome::applied);
    CHECK(thrown_by<raft::rejected>([&] { return group.async_propose("-").get(); }).rejection_code() == EMPTY);
    const auto too_large = thrown_by<raft::error>([&] { return group.propose("long"); });
    CHECK(too_large.code() == raft::errc::result_too_large && too_large.outcome() == raft::outcome::applied);
    CHECK(thrown_by<raft::rejected>([&] { return group.propose("reason"); }).rejection_code() == 1);

    // Every supported byte container.
    const std::vector<std::uint8_t> vector = {'+'};
    const std::array<std::byte, 1> array = {std::byte{'+'}};
    const char characters[] = {'+', 0};
    CHECK(group.propose(vector).data == "1" && group.propose(array).data == "2" &&
          group.propose(characters).data == "3");
    CHECK(group.propose(std::string("+")).data == "4" && group.propose(std::string_view("+")).data == "5");

    // Reads.
    const raft::answer answer = group.propose("+");
    CHECK(answer.revision > 0 && answer.term > 0 && answer.data == "6");
    CHECK(group.query("!").data == "6!");
    CHECK(group.query({}, raft::at_least(answer.revision), 60s).revision == answer.revision);
    CHECK(group.query("", raft::stale).data == "6" && group.query("", raft::lease).data == "6");
    CHECK(group.async_query("?").get().data == "6?");
    CHECK(group.read_barrier() == answer.revision &&
          group.async_read_barrier(raft::at_least(answer.revision)).get() == answer.revision);
    const auto failed = thrown_by([&] { return group.query("fail"); });
    CHECK(failed.code() == raft::errc::callback && std::strstr(failed.what(), "no such question") != nullptr);

    save_fails = true;
    const auto unsaved = thrown_by([&] { return group.snapshot(); });
    save_fails = false;
    CHECK(unsaved.code() == raft::errc::callback && std::strstr(unsaved.what(), "the pen is dry") != nullptr);

    // Sessions and move-only callbacks.
    raft::session session = group.new_session();
    CHECK(session.propose("+").data == "7" && session.async_propose("+").get().data == "8");
    std::promise<raft::result<raft::answer>> promise;
    auto completed = promise.get_future();
    session.async_propose("+", [promise = std::move(promise)](raft::result<raft::answer> result) mutable {
        promise.set_value(std::move(result));
    });
    CHECK(completed.get()->data == "9");
    CHECK(session.async_propose(raft::proposal("+", 0)).get().data == "10");

    // A callback may submit requests but must not block.
    std::promise<raft::errc> blocking_status;
    std::promise<std::string> second;
    group.async_propose("+", [&](raft::result<raft::answer> first) {
        CHECK(first->data == "11");
        blocking_status.set_value(thrown_by([&] { return group.propose("+"); }).code());
        group.async_propose("+", [&](raft::result<raft::answer> next) { second.set_value(next->data); });
    });
    CHECK(blocking_status.get_future().get() == raft::errc::in_callback && second.get_future().get() == "12");

    // Optional arguments can be left out before a callback.
    std::promise<std::uint64_t> number, freshness;
    group.async_query("", [&](raft::result<raft::answer> result) { number.set_value(result->revision); });
    group.async_read_barrier([&](raft::result<std::uint64_t> result) { freshness.set_value(*result); });
    CHECK(number.get_future().get() == freshness.get_future().get());

    // Both the future and the callback form of a request accept a timeout. No command will reach this revision.
    const raft::consistency never = raft::at_least(answer.revision + 1000000);
    CHECK(thrown_by([&] { return group.async_read_barrier(never, 1ms).get(); }).code() == raft::errc::timeout);
    std::promise<raft::errc> late;
    group.async_query("", never, 1ms,
                      [&](raft::result<raft::answer> result) { late.set_value(result.error().code()); });
    CHECK(late.get_future().get() == raft::errc::timeout);

    // A request that is rejected immediately does not invoke its callback.
    bool called = false;
    const std::string huge(9 << 20, '+');
    const auto on_done = [&](raft::result<raft::answer>) { called = true; };
    CHECK(thrown_by([&] { return group.async_propose(huge, on_done), 0; }).code() == raft::errc::too_large && !called);
    CHECK(thrown_by([&] { return group.async_propose(huge).get(); }).outcome() == raft::outcome::not_applied);

    // Status.
    const raft::group_status status = group.status();
    CHECK(status.group == 1 && status.role == raft::role::leader && status.leader == 1 && !status.stopped);
    CHECK(status.applied_revision >= answer.revision && status.commit_index <= status.last_index);
    const raft::server_status info = server.status();
    CHECK(info.id == 1 && info.log_recovered && !info.closed && info.port == 7001 && info.log_writes > 0);
    CHECK(raft::name(status.role) == std::string("leader") && raft::name(raft::errc::io) == std::string("RAFT_ERR_IO"));
    CHECK(server.descriptor() >= 0);
    server.reload_credentials();
    CHECK(group.metrics().commits > 0 && server.metrics().find("raft_applied_total") != std::string::npos);
    const std::vector<raft::past_event> events = group.events();
    CHECK(logged > 0 && !events.empty() && events[0].kind == raft::event_kind::bootstrapped &&
          !events[0].message.empty());
    CHECK(events[0].time <= std::chrono::system_clock::now());
    CHECK(thrown_by([&] { return server.dispatch(); }).code() == raft::errc::mode);

    // Using a moved-from object reports an invalid handle.
    raft::group moved = std::move(group);
    CHECK(thrown_by([&] { return group.propose("+"); }).code() ==
          raft::errc::handle); // NOLINT(bugprone-use-after-move)
    CHECK(moved.snapshot() >= answer.revision);

    server.close();
    CHECK(alive == 0 && server.status().closed && moved.status().group == 1);
    CHECK(thrown_by([&] { return moved.propose("+"); }).code() == raft::errc::closed);
    server = raft::server();
    CHECK(thrown_by([&] { return moved.propose("+"); }).code() == raft::errc::handle);
    CHECK(thrown_by([&] { return session.propose("+"); }).code() == raft::errc::handle);
}

/// A restarted server restores the snapshot and applies the commands that follow it.
static void snapshots() {
    for (const bool is_large : {false, true}) {
        const raft::options options = options_of(is_large ? 6 : 7);
        const auto start_again = [&](raft::server &server) {
            return server.bootstrap_group(1, {{options.id, options.listen}}, std::make_unique<account>(is_large));
        };
        for (int round = 0; round < 3; round++) {
            raft::server server = raft::server::open(options);
            raft::group group = start_again(server);
            CHECK(group.query("").data == std::to_string(2 * round));
            group.propose("+");
            CHECK(group.async_snapshot().get() == group.status().applied_revision);
            group.propose("+");
        }
    }
    CHECK(alive == 0 && open_snapshots == 0);
}

/// An exception in `apply` stops the group with the exception's message, but the process keeps running.
static void failures() {
    for (const std::string command : {"text", "number"}) {
        const raft::options options = options_of(command == "text" ? 2 : 3);
        std::promise<std::string> stopped;
        raft::server server = raft::server::open(options);
        auto machine = std::make_unique<account>(false, &stopped);
        raft::group group = server.bootstrap_group(1, {{options.id, options.listen}}, std::move(machine));
        CHECK(group.propose("+").data == "1");

        const auto error = thrown_by([&] { return group.propose(command); });
        CHECK(error.code() == raft::errc::stopped);
        CHECK(thrown_by([&] { return group.propose("+"); }).code() == raft::errc::stopped);
        const std::string status = group.status().stopped_reason;
        const std::string reason = stopped.get_future().get();
        CHECK(reason.find(command == "text" ? "the text of an exception" : "not a std::exception") !=
              std::string::npos);
        CHECK(!status.empty() && reason.find(status) != std::string::npos);
    }

    raft::server server = raft::server::open(options_of(4));
    CHECK(thrown_by([&] { return server.bootstrap_group(1, members(4), nullptr); }).code() == raft::errc::argument);
    CHECK(thrown_by([&] { return server.restart_group(1, std::make_unique<account>()); }).code() ==
          raft::errc::group_start);
    CHECK(alive == 0);
    CHECK(thrown_by([&] { return raft::server::open(options_of(4)); }).code() == raft::errc::directory_locked);
    CHECK(thrown_by([&] { return raft::server::open(options_of(5, {{"no such", "setting"}})); }).code() ==
          raft::errc::setting);
    CHECK(thrown_by([&] { return raft::server().close(), 0; }).code() == raft::errc::handle);
}

/// Every request completes exactly once, however the server is closed and whichever thread runs the callbacks.
static void closing() {
    const raft::setting_list modes[] = {{}, {{"dispatch", "host"}}};
    std::uint64_t id = 10;
    for (const raft::setting_list &mode : modes) {
        std::vector<int> counts(500);
        std::future<raft::answer> future;
        {
            raft::options options = options_of(id++, mode);
            raft::server server = raft::server::open(options);
            raft::group group = server.bootstrap_group(1, {{options.id, options.listen}}, std::make_unique<account>());
            for (int &count : counts) {
                group.async_propose("+", [&count](raft::result<raft::answer> result) {
                    count++;
                    CHECK(result ? result->data.size() > 0 : result.error().outcome() != raft::outcome::none);
                });
            }
            future = group.async_propose("+");
            if (id % 2 == 0) server.close();
        }

        CHECK(future.wait_for(0s) == std::future_status::ready);
        try {
            future.get();
        } catch (const raft::error &error) {
            CHECK(error.code() != raft::errc::rejected);
        }
        for (const int count : counts) CHECK(count == 1);
    }
    CHECK(alive == 0);
}

int main() {
    requests();
    snapshots();
    failures();
    closing();
}
