/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft sub --group`: a member of a consumer group, which prints each message or runs a command for it.
 */
#ifndef WEFT_SUB_GROUP_H
#define WEFT_SUB_GROUP_H

#include "common/cluster.h"

#include <weft/consumer.h>

struct sub_group {
	const char *name;
	char **command; /* NULL: print the messages */
	struct weft_consumer_opts opts;
	uint64_t count;
	bool is_verbose;
	weft_topic_message_fn *print;
	void *user;
	struct weft_consumer *consumer;
};

/* Returns the exit status. */
int sub_group_run(struct sub_group *group, const struct cluster *cluster, const char *pattern);

#endif
