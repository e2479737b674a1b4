/* SPDX-License-Identifier: Apache-2.0 */
/* Between the caller and the guard. The guard sends the command's pid or a negative errno, and at the end a guard_result. */
#ifndef WEFT_LAUNCHER_GUARD_H
#define WEFT_LAUNCHER_GUARD_H

#include <weft_internal/child.h>

struct guard_request {
	uint64_t deadline_ns; /* 0: unchanged */
	int signal, to_all;
};

struct guard_result {
	int status, timed_out;
	int has_leftovers; /* another result follows */
};

/* Of each pair, the caller keeps the first. */
struct guard_fds {
	int socket[2];
	int lifeline[2]; /* a pipe: when either end closes, the kernel kills the command's process group */
	int exec_error[2];
};

/* After a fork, with all signals blocked. */
__attribute__((noreturn)) void weft__guard_main(const struct child_spec *spec, const struct guard_fds *fds,
						const char *cgroup);

#endif
