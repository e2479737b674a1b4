/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a member outside Raft puts off new links because its machine lacks CPU. Members that share a machine would otherwise starve
 * the voters with their attempts, and keep trying because those do not answer (docs/internals/raft.md). Thread: the member's.
 */
#ifndef WEFT_RUNNER_OVERLOAD_H
#define WEFT_RUNNER_OVERLOAD_H

#include <stdbool.h>
#include <stdint.h>
#include <weft_internal/run_queue.h>

#define OVERLOAD_END (WEFT__RUN_QUEUE_OVERLOADED / 2) /* the length at which a member that waits goes on */
#define OVERLOAD_PAUSE_MAX_NS UINT64_C(16000000000)
/* Each such time that it has waited raises both limits by OVERLOAD_END, so that no load keeps a member out. */
#define OVERLOAD_PATIENCE_NS UINT64_C(20000000000)

struct overload {
	unsigned int (*run_queue_length)(void);
	enum { OVERLOAD_NONE, OVERLOAD_WAITING, OVERLOAD_TOLERATED } state;
	uint64_t since_ns; /* when the state was last OVERLOAD_NONE */
	uint64_t until_ns; /* the end of the pause, or the last check */
};

/* Whether the member must wait, until until_ns. Outside a pause it reads the length of the run queue. */
bool weft__overload_check(struct overload *overload, uint64_t now_ns, uint64_t random);

#endif
