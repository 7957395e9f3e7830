/*
 * evaluate.hpp: a state machine that runs each command once, on the leader, and replicates its effect.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_EVALUATE_HPP
#define RAFT_EVALUATE_HPP

#include <raft/raft.hpp>
#include <raft/evaluate.h>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// The outcome of running a command.
struct evaluated {
    /// What every server receives in `apply`. An empty effect does not reach `apply`. The limit is 256 MiB.
    bytes effect;
    /// The result for the proposer.
    bytes result;
};

/// A batch of commands to evaluate, which also collects their outcomes. A tick is alone in its batch.
class evaluation : public batch {
public:
    evaluation(const raft_command *commands, std::size_t size, raft_apply_results *results)
        : batch(commands, size, results), results_(results) {}

    /// Calls `run` with each command, and stores the raft::evaluated that it returns. If `run` throws raft::rejected,
    /// which it must do before it writes anything that later commands would see, the command has no effect.
    template <class Run>
    returned<void> for_each(Run run) {
        for (std::size_t i = 0; i < size(); i++) {
            const result<evaluated> outcome = detail::attempt<evaluated>([&] { return run((*this)[i]); });
            if (outcome) {
                set_effect(i, outcome->effect);
                answer(i, outcome->result);
            } else if (outcome.error().code() == errc::rejected) {
                reject(i, outcome.error());
            } else {
                return detail::fail<void>(outcome.error());
            }
        }
        return returned<void>();
    }

    /// Stores the effect of a command. A tick may have several, at positions 0, 1, 2 and so on. Each has the tick's
    /// revision plus its position.
    void set_effect(std::size_t position, bytes_view effect) {
        raft_apply_results_set_effect(results_, position, effect.data(), effect.size());
    }

private:
    raft_apply_results *results_;
};

/// A state machine whose commands run only on the leader. `apply` receives their effects, with `is_effect` set, and its
/// result is ignored. It also receives any commands from before the group switched to evaluation, which happens once
/// all members have such a state machine. See docs/developing/evaluation.md.
class evaluating_state_machine : public state_machine {
public:
    /// Runs a batch of commands, typically with `batch.for_each`. It may use clocks and random numbers, and may change
    /// in any release.
    ///
    /// Each command must see the writes of the earlier ones, and the state must be unchanged afterward, even if this
    /// method throws. A command may be evaluated more than once, so it must not have external side effects.
    ///
    /// If this method throws, the command that causes the exception is rejected with the code RAFT_EVALUATION_FAILED.
    /// The other commands are evaluated again, and the group keeps running.
    virtual returned<void> evaluate(evaluation &batch) = 0;

private:
    decltype(raft_state_machine::evaluate) raft_evaluate_callback() const noexcept final { return call_evaluate; }

    static std::int32_t call_evaluate(void *user, const raft_command *commands, std::size_t count,
                                      raft_apply_results *results) noexcept {
        auto &machine = static_cast<evaluating_state_machine &>(detail::callbacks::machine(user));
        evaluation batch(commands, count, results);
        const result<void> outcome = detail::attempt<void>([&] { return machine.evaluate(batch); });
        return outcome ? 0 : raft_fail(outcome.error().what());
    }
};

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_EVALUATE_HPP
