/*
 * unstable/simulator.hpp: runs your state machine in simulated clusters.
 *
 * UNSTABLE: any release may change or remove the declarations in this header.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 */
#ifndef RAFT_UNSTABLE_SIMULATOR_HPP
#define RAFT_UNSTABLE_SIMULATOR_HPP

#include <raft/raft.hpp>
#include <raft/unstable/simulator.h>

namespace raft {
#ifdef RAFT_NO_EXCEPTIONS
inline namespace returning {
#else
inline namespace throwing {
#endif

/// The kind of difference that a simulation found. See RAFT_DIFFERENCE_... in unstable/simulator.h for the values.
enum class difference : std::uint32_t {
    none = RAFT_DIFFERENCE_NONE,
    replicas = RAFT_DIFFERENCE_REPLICAS,
    snapshot = RAFT_DIFFERENCE_SNAPSHOT,
    time = RAFT_DIFFERENCE_TIME,
    model = RAFT_DIFFERENCE_MODEL,
    failure = RAFT_DIFFERENCE_FAILURE,
    evaluation = RAFT_DIFFERENCE_EVALUATION,
};

inline const char *name(difference value) {
    return raft_enum_name(RAFT_ENUM_DIFFERENCE, static_cast<std::uint32_t>(value));
}

/// Options for `simulate`. `create` and `command` are required.
struct simulation {
    /// Creates a state machine in its initial, empty state.
    std::function<std::unique_ptr<state_machine>()> create;
    /// Generates a command deterministically from `random`. Use a small set of keys and values.
    std::function<bytes(std::uint64_t random)> command;
    /// Generates a query in the same way. If set, query responses are also compared.
    std::function<bytes(std::uint64_t random)> query;
    /// Creates a reference model: the simplest possible function that applies commands. Its results are also compared.
    std::function<std::function<returned<bytes>(const raft::command &)>()> model;
    std::uint64_t first_seed = 0;
    std::uint64_t seeds = 100;
};

/// The result of `simulate`.
struct simulation_report {
    /// difference::none if the replicas agreed.
    raft::difference difference{};
    /// The seed that reproduces the difference.
    std::uint64_t seed = 0;
    /// The full, human-readable report.
    std::string text;
};

namespace detail {

/// A simulation in progress.
struct simulated {
    const simulation &given;
    /// The error from a failed application callback, stored here because the C API cannot report it.
    std::optional<error> failure = {};

    /// Adapts a model function to a state machine. Only `apply` is ever called.
    class model final : public state_machine {
    public:
        explicit model(std::function<returned<bytes>(const command &)> apply) : apply_(std::move(apply)) {}
        returned<bytes> apply(const command &command) override { return apply_(command); }
        returned<snapshot> save() const override { return snapshot(bytes()); }
        returned<void> restore(snapshot_reader &) override { return returned<void>(); }

    private:
        std::function<returned<bytes>(const command &)> apply_;
    };

    template <class Make>
    std::int32_t make(raft_state_machine *out, Make make) noexcept {
        result<std::unique_ptr<state_machine>> made = attempt<std::unique_ptr<state_machine>>(make);
        if (made && *made) {
            *out = callbacks::table(std::move(*made));
            return 0;
        }
        failure = made ? error(errc::argument, "simulation::create returned a null state machine") : made.error();
        return 1;
    }

    void generate(const std::function<bytes(std::uint64_t)> &from, std::uint64_t random, raft_reply *reply) noexcept {
        const result<bytes> generated = attempt<bytes>([&] { return from(random); });
        if (!generated) failure = generated.error();
        callbacks::answer(reply, generated);
    }

    static std::int32_t create(void *user, raft_state_machine *out) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        return self.make(out, [&] { return self.given.create(); });
    }
    static std::int32_t create_model(void *user, raft_state_machine *out) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        return self.make(out, [&] { return std::make_unique<model>(self.given.model()); });
    }
    static void command(void *user, std::uint64_t random, raft_reply *reply) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        self.generate(self.given.command, random, reply);
    }
    static void query(void *user, std::uint64_t random, raft_reply *reply) noexcept {
        simulated &self = *static_cast<simulated *>(user);
        self.generate(self.given.query, random, reply);
    }
};

} // namespace detail

/// Runs your state machine in simulated clusters with crashes, partitions and snapshots, and reports the first point at
/// which replicas would diverge. It is intended for tests, and does not need a server, disk or network. Link with
/// `-lraft-simulator` instead of `-lraft`, or with libraft.a.
///
///     raft::simulation simulation;
///     simulation.create = [] { return std::make_unique<counter>(); };
///     simulation.command = [](std::uint64_t random) { return std::string(random % 3, '+'); };
///     const raft::simulation_report report = raft::simulate(simulation);
///     if (report.difference != raft::difference::none) std::cerr << report.text;
inline returned<simulation_report> simulate(const simulation &simulation) {
    detail::simulated simulated{simulation};
    raft_simulation_options options{};
    options.size = sizeof options;
    options.user = &simulated;
    options.command = simulation.command ? detail::simulated::command : nullptr;
    options.query = simulation.query ? detail::simulated::query : nullptr;
    options.model = simulation.model ? detail::simulated::create_model : nullptr;
    options.first_seed = simulation.first_seed;
    options.seeds = simulation.seeds;

    raft_simulation_report *given = nullptr;
    raft_error *error = nullptr;
    const std::int32_t status =
        raft_simulate(simulation.create ? detail::simulated::create : nullptr, &options, &given, &error);
    const detail::owned<raft_simulation_report> guard(given, raft_simulation_report_free);
    if (status != RAFT_OK) return detail::fail<simulation_report>(detail::take(error));
    if (simulated.failure) return detail::fail<simulation_report>(*simulated.failure);

    return simulation_report{static_cast<difference>(raft_simulation_report_difference(given)),
                             raft_simulation_report_seed(given), raft_simulation_report_text(given)};
}

} // namespace throwing or returning
} // namespace raft

#endif // RAFT_UNSTABLE_SIMULATOR_HPP
