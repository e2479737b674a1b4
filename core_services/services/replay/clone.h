/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A copy of a recorder's directory has the same id, so cursors would mix the positions of two logs. A recorder that starts
 * therefore asks for its own log, and stops if another answers.
 */
#ifndef WEFT_REPLAY_CLONE_H
#define WEFT_REPLAY_CLONE_H

#include "replay/reader.h"
#include "replay/server.h"

struct recorder_clone_check {
	struct replay_reader reader; /* closed when the check is over */
	uint64_t end_ns;
};

/* Into zeros. Waits a moment for an answer. Close the reader after a failure too. Each of these: -WEFT_EEXIST. */
int weft__recorder_clone_check_start(struct recorder_clone_check *check, const struct recording *log,
				     struct replay_server *server);
/* The check goes on until other hosts have been within reach for a while. */
int weft__recorder_clone_check_poll(struct recorder_clone_check *check, const struct recording *log, bool is_connected);
int weft__recorder_clone_error(const struct recording *log);

#endif
