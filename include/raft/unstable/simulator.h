/*
 * unstable/simulator.h: tests your state machine in simulated clusters. Link with -lraft-simulator instead of -lraft.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * UNSTABLE: any release may change or remove the declarations in this header, so code that uses them must be rebuilt
 * for each release. Their symbols are versioned per release, and the glibc loader rejects a mismatched library.
 */
#ifndef RAFT_UNSTABLE_SIMULATOR_H
#define RAFT_UNSTABLE_SIMULATOR_H

#include "../raft.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Testing your state machine ---------------------------------------------------------------------------------- */

enum {
    /** No difference was found. */
    RAFT_DIFFERENCE_NONE = 0,
    /**
     * Two state machines diverged after applying the same commands. `apply` depends on something other than the state
     * and the commands, such as a clock, a random number, a memory address, hash table order or a shared variable.
     */
    RAFT_DIFFERENCE_REPLICAS = 1,
    /**
     * A state machine restored from a snapshot differs from one that applied the whole log. The snapshot omits part of
     * the state, `restore` leaves old state behind, or `apply` modifies data that `snapshot_write` is reading.
     */
    RAFT_DIFFERENCE_SNAPSHOT = 2,
    /** Replaying the same log more than a second later had a different effect, so `apply` reads a clock. */
    RAFT_DIFFERENCE_TIME = 3,
    /** A result differs from the model's. */
    RAFT_DIFFERENCE_MODEL = 4,
    /** A callback reported a failure. In a group, this would stop the replica. */
    RAFT_DIFFERENCE_FAILURE = 5,
    /** `evaluate` changed the state, so the leader would differ from the other replicas. */
    RAFT_DIFFERENCE_EVALUATION = 6,
};

/** A summary of a simulation, including the first difference found, if any. */
typedef struct raft_simulation_report raft_simulation_report;

/** Options for raft_simulate. Zero-initialize the struct, then set `size` and `command`. */
typedef struct raft_simulation_options {
    /** sizeof(raft_simulation_options). */
    size_t size;
    /** Passed to `create` and to the callbacks below. The library never dereferences it. */
    void *user;
    /**
     * Required. Generates a command of up to 64 KiB from 64 random bits, and stores it with raft_reply_set. The same
     * bits must always produce the same command, so that seeds are reproducible. Use a small set of keys and values so
     * that commands interact often.
     */
    void (*command)(void *user, uint64_t random, raft_reply *command);
    /**
     * Optional. Generates a query in the same way, so that query responses are also compared. This detects differences
     * in state that is not visible in any result and is missing from the digest or snapshot.
     */
    void (*query)(void *user, uint64_t random, raft_reply *query);
    /**
     * Optional. Like `create`, but creates a reference model: the simplest possible implementation of your state
     * machine. Every command's result is compared with the model's. Only its `evaluate`, `apply` and `destroy` are
     * called.
     */
    int32_t (*model)(void *user, raft_state_machine *model);
    /** The first seed. */
    uint64_t first_seed;
    /** The number of seeds to run, or 0 for the default of 100. */
    uint64_t seeds;
} raft_simulation_options;

/**
 * Runs your state machine in simulated clusters and reports the first point at which replicas would diverge. It is
 * intended for tests, and does not need a server, disk or network.
 *
 * libraft.so does not include the simulator. Link with `-lraft-simulator` instead of `-lraft`, or with libraft.a. Both
 * contain the complete API.
 *
 * Each seed simulates a cluster in virtual time, with crashes, power failures, partitions and snapshots. The seed
 * determines when each server applies commands, how they are batched, and when snapshots are restored. The simulator
 * compares:
 *
 * - each command's result across servers;
 * - the state after the same command across servers, using `digest` (or a snapshot if `digest` is NULL) and the
 *   responses to any generated queries;
 * - a restored snapshot plus the rest of the log against a replay of the whole log;
 * - a replay of the log against another that starts more than a second later;
 * - the results against those of the model, if you provide one.
 *
 * The run stops at the first difference. The report includes a short history that reproduces it: a few commands and
 * the actions of each server.
 *
 * - `create`: initializes a state machine with an empty state by setting `user`, `apply` and any other fields that it
 *   needs. The struct is zeroed except for `size`. It is called for every simulated server and again after each crash,
 *   and each instance is released with `destroy`. Instances must not share variables. Return 0 on success, or nonzero
 *   on failure.
 * - `options`: copied by the library.
 * - `out`: receives the report. Release it with raft_simulation_report_free.
 *
 * RAFT_OK means only that the simulation ran. Call raft_simulation_report_difference to see whether it found a
 * difference. All callbacks run on the calling thread, one at a time.
 *
 * Blocks for a few seconds per hundred seeds. Must not be called from a callback.
 *
 * ```c
 * static void random_command(void *user, uint64_t random, raft_reply *command) {
 *     uint8_t bytes[2] = {"+-"[random % 2], (uint8_t)('a' + random / 2 % 8)};
 *     raft_reply_set(command, bytes, sizeof bytes);
 * }
 *
 * raft_simulation_options options = {.size = sizeof options, .command = random_command};
 * raft_simulation_report *report = NULL;
 * int32_t status = raft_simulate(new_state_machine, &options, &report, NULL);
 * if (status != RAFT_OK || raft_simulation_report_difference(report) != RAFT_DIFFERENCE_NONE) {
 *     fputs(raft_simulation_report_text(report), stderr);
 * }
 * raft_simulation_report_free(report);
 * ```
 */
int32_t raft_simulate(int32_t (*create)(void *user, raft_state_machine *state_machine),
                      const raft_simulation_options *options, raft_simulation_report **out, raft_error **error);

/** Returns the kind of difference found (RAFT_DIFFERENCE_...), or RAFT_DIFFERENCE_NONE for NULL. */
uint32_t raft_simulation_report_difference(const raft_simulation_report *report);

/**
 * Returns the seed that exposed the difference, or 0 if there is none. To reproduce the difference, set `first_seed`
 * to this value and `seeds` to 1.
 */
uint64_t raft_simulation_report_seed(const raft_simulation_report *report);

/**
 * Returns the report as multi-line, human-readable UTF-8 text, never NULL. If a difference was found, the text
 * describes it, the commands and actions that trigger it, where to look, and how to reproduce it. Otherwise it
 * summarizes what was simulated. The text is valid until the report is released. The wording may change in any
 * release.
 */
const char *raft_simulation_report_text(const raft_simulation_report *report);

/** Releases a report. Does nothing for NULL. */
void raft_simulation_report_free(raft_simulation_report *report);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_UNSTABLE_SIMULATOR_H */
