/*
 * evaluate.h: runs each command once, on the leader, and replicates its effect.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * If you set raft_state_machine.evaluate, the leader calls it with a batch of commands before they are appended to the
 * log. Give each one an effect and a result (raft_apply_results_set), or reject it (raft_apply_results_reject). Every
 * server, including the leader, later receives the effects in `apply`, with the flag RAFT_COMMAND_EFFECT. Only `apply`
 * has to be deterministic, so `evaluate` may use clocks and random numbers, and may change in any release.
 *
 * Each command must see the writes of the earlier ones in the batch, and the state must be unchanged when `evaluate`
 * returns. A transaction that is always rolled back does both. A command may be evaluated more than once, so it must
 * not have external side effects. It takes effect at most once. A tick is evaluated too, in a batch of its own.
 *
 * Return 0 on success. After raft_fail, the command that causes the failure is rejected with the code
 * RAFT_EVALUATION_FAILED and your reason. The other commands are evaluated again, and the group keeps running.
 *
 * A group switches to evaluation once all of its members have the callback, and never switches back. Commands from
 * before the switch reach `apply` as they were proposed. See docs/developing/evaluation.md.
 */
#ifndef RAFT_EVALUATE_H
#define RAFT_EVALUATE_H

#include "submit.h"

/* The rejection code of a command on which `evaluate` has failed. */
#define RAFT_EVALUATION_FAILED INT32_MIN

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Effects ----------------------------------------------------------------------------------------------------- */

/**
 * Sets the bytes that every server receives in `apply` for a command. The data is copied. If you do not set an effect,
 * or it is empty, the command does not reach `apply`.
 *
 * - `position`: the command's position in the array passed to `evaluate`. A tick may have several effects. Set them at
 *   positions 0, 1, 2 and so on. Each has the tick's revision plus its position.
 * - `data`, `length`: the effect. The limit is 256 MiB, for a command or for all effects of a tick together.
 *
 * Call only from `evaluate`, on the callback's thread.
 *
 * Errors: RAFT_ERR_ARGUMENT (`position` is out of range, or the effect is too large, which fails the command).
 */
int32_t raft_apply_results_set_effect(raft_apply_results *results, size_t position, const void *data, size_t length);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_EVALUATE_H */
