/*
 * evaluate.h: runs each command once, on the leader, and replicates its effect.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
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

#include "submit.h"

/* The rejection code of a command on which `evaluate` has failed. */
#define RAFT_EVALUATION_FAILED INT32_MIN
