/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the commands of `weft registry` share.
 */
#ifndef REGISTRY_H
#define REGISTRY_H

#include "common/cluster.h"

#include <weft/registry.h>

#define DOUBT_DEFAULT_NS UINT64_C(2000000000)

struct registry_args {
	struct cluster cluster;
	const char *name;
	struct weft_filter filter;
	enum weft_pick pick;
	bool available, count_only, undo;
	uint64_t token, events;
	struct weft_register_opts registration;
	uint64_t doubt_ns;
	char **command;
	bool other_cluster; /* has taken the place of ours, for which it is no use to wait */
};

/* Each gets a connection, and returns the exit status. */
int registry_ls(struct registry_args *args);
int registry_lookup(struct registry_args *args);
int registry_wait(struct registry_args *args);
int registry_watch(struct registry_args *args);
int registry_drain(struct registry_args *args);
/* Connects by itself. */
int registry_register(struct registry_args *args);

/* "available", or such as "unhealthy,draining". */
const char *instance_state(const struct weft_instance *instance);
/* Gives. */
json_t *instance_json(const struct weft_instance *instance);
void print_instance(const struct weft_instance *instance, bool json);
/* Of an array of instance_json. */
void print_instance_table(const json_t *instances);

#endif
