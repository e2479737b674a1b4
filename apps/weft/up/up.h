/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members of `weft up`: child processes, to which the command is what systemd would be.
 */
#ifndef UP_H
#define UP_H

#include <weft/node.h>
#include <weft_internal/child.h>

#define UP_MEMBERS_MAX 256u
#define UP_OPTIONS_MAX 64
#define UP_NAME_FORMAT "%.32s-%u" /* of a member and its directory: the cluster, and a number from 1 */

struct up_member {
	char name[WEFT_NAME_MAX + 1];
	struct child process;
	bool is_ready;
};

struct up {
	const char *cluster, *data_dir;
	const char *options[UP_OPTIONS_MAX]; /* for weftd */
	unsigned int count, started, option_count;
	bool json;
	int notify_fd;
	struct up_member members[UP_MEMBERS_MAX];
};

int up_prepare(struct up *up);
/* Starts the next member. */
int up_start_next(struct up *up);
/* Reads notify_fd, and notes who is ready. */
void up_listen(struct up *up);
/* NULL: it is none. */
struct up_member *up_member_of(struct up *up, pid_t pid);

#endif
