// Declarations that the C++ fragments in the documentation rely on.
#include <iostream>
#include <print>

#include <raft/client.hpp>
#include <raft/evaluate.hpp>

struct seats : raft::evaluating_state_machine {
    std::uint64_t sum_of_hashes = 0;

    void evaluate(raft::evaluation &batch) override;
    raft::bytes apply(const raft::command &effect) override;
    raft::snapshot save() const override;
    void restore(raft::snapshot_reader &reader) override;
    std::string old_format() const;
    std::string new_format() const;
};

extern raft::session session;
