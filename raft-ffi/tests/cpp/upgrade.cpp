// Tests backups, starting from existing data, and upgrading a group one version at a time on a single server.
#include "support.hpp"

/// Responds to each command with a history of the versions passed to its callbacks.
class versioned : public raft::state_machine {
public:
    versioned(std::uint32_t oldest, std::uint32_t current, std::promise<void> *reached = nullptr)
        : oldest_(oldest), version_(current), reached_(reached) {}

private:
    std::uint32_t oldest_, version_;
    std::promise<void> *reached_;
    std::string history;
    std::uint32_t group_version = 0;

    std::uint32_t version() const noexcept override { return version_; }
    std::uint32_t oldest_version() const noexcept override { return oldest_; }
    void set_group_version(std::uint32_t version) noexcept override { group_version = version; }
    raft::bytes apply(const raft::command &command) override {
        CHECK(group_version == command.version);
        return history += "apply " + std::to_string(command.version) + ";";
    }
    void upgrade(std::uint32_t to, std::uint64_t) override {
        history += "upgrade " + std::to_string(to) + ";";
        if (to == version_) reached_->set_value();
    }
    raft::snapshot save() const override { return raft::bytes(); }
    void restore(raft::snapshot_reader &reader) override {
        history = "restore " + std::to_string(reader.version()) + ";";
    }
};

/// Has data that predates its group.
class existing : public versioned {
    using versioned::versioned;
    std::uint64_t applied_revision() const override { return RAFT_EXISTING_DATA; }
};

int main() {
    std::promise<void> reached;
    raft::server server = raft::server::open(options_of(1));
    raft::group group = server.bootstrap_group(1, members(1), std::make_unique<versioned>(0, 1));
    group.propose("");
    CHECK(thrown_by([&] { return group.async_propose(raft::proposal("", 2)).get(); }).code() ==
          raft::errc::version_too_low);

    group.backup("backup");
    CHECK(thrown_by([&] { group.backup("backup"); }).code() == raft::errc::io);

    CHECK(server.restore_group(2, members(1), "backup", 1, std::make_unique<versioned>(0, 1)).propose("").data ==
          "restore 1;apply 1;");
    CHECK(thrown_by([&] { return server.bootstrap_group(3, members(1), std::make_unique<existing>(0, 1)); }).code() ==
          raft::errc::group_start);
    CHECK(server.adopt_group(3, members(1), std::make_unique<existing>(0, 1)).propose("").data == "apply 1;");

    group.stop();
    CHECK(thrown_by([&] { return server.restart_group(1, std::make_unique<versioned>(2, 3)); }).code() ==
          raft::errc::group_start);
    group = server.restart_group(1, std::make_unique<versioned>(1, 3, &reached));
    reached.get_future().get();
    CHECK(group.propose("").data == "restore 1;upgrade 2;upgrade 3;apply 3;");
}
