// With exceptions disabled, every function returns a raft::result.
#include "support.hpp"

#ifndef RAFT_NO_EXCEPTIONS
#error "compile this with -fno-exceptions"
#endif

/// Each command subtracts one from the balance.
class account : public raft::state_machine {
    int balance = 2;

    raft::result<raft::bytes> apply(const raft::command &command) override {
        CHECK(std::chrono::abs(command.wall_time - std::chrono::system_clock::now()) < std::chrono::minutes(10));
        // Only the fourth and fifth commands are submitted asynchronously. The others come from blocking calls.
        static int applied = 0;
        ++applied;
        CHECK(command.is_proposed_here == (applied == 4 || applied == 5));
        if (command.data == "fail") return raft::error(raft::errc::callback, "told to fail");
        if (balance == 0) return raft::rejected(1, "the account is empty");
        return std::to_string(--balance);
    }
    raft::result<raft::snapshot> save() const override { return std::to_string(balance); }
    raft::result<void> restore(raft::snapshot_reader &reader) override {
        const raft::result<std::string_view> state = reader.read_to_end();
        if (!state) return state.error();
        balance = std::atoi(std::string(*state).c_str());
        return {};
    }
};

int main() {
    CHECK(raft::server::open({}).error().code() == raft::errc::argument);
    for (const char *expected : {"1", "0"}) {
        raft::result<raft::server> server = raft::server::open(options_of(1));
        CHECK(server);
        raft::result<raft::group> group = server->bootstrap_group(1, members(1), std::make_unique<account>());
        CHECK(group && group->propose("-")->data == expected);
        CHECK(group->snapshot());
        const raft::result<raft::answer> no_query = group->query("?");
        CHECK(!no_query && no_query.error().code() == raft::errc::callback);
        if (expected[0] == '1') continue;

        const raft::result<raft::answer> rejected = group->propose("-");
        CHECK(!rejected && rejected.error().rejection_code() == 1);
        CHECK(rejected.error().what() == std::string("the account is empty"));
        std::future<raft::result<raft::answer>> future = group->async_propose("-");
        CHECK(future.get().error().code() == raft::errc::rejected);
        std::promise<raft::errc> completed;
        const raft::result<void> submitted = group->async_propose(
            "fail", [&](raft::result<raft::answer> result) { completed.set_value(result.error().code()); });
        CHECK(submitted && completed.get_future().get() == raft::errc::stopped);
        CHECK(server->close() && !group->wait_for_leader());
    }

    // A named server bootstraps without a member list.
    raft::result<raft::server> named =
        raft::server::open(options_of(0, {{"name", "shop"}, {"initial_members", "shop=" + address_of(0)}}));
    CHECK(named);
    const raft::setting_list settings = {{"max_sessions", "9"}};
    raft::result<raft::group> group = named->bootstrap_group(1, {}, std::make_unique<account>(), settings);
    CHECK(group && group->propose("-") && *group->setting("max_sessions") == "9" && group->status()->damage.empty());
}
