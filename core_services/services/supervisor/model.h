/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A copy of the namespace WEFT_SERVICE_NAMESPACE, decoded. Pure.
 *
 *   v1/services/SERVICE                     the tree (tree.h)
 *   v1/hosts/HOST                           what a host offers. It has the supervisor's lease; its revision is the host's token
 *   v1/instances/SERVICE/PROCESS/INSTANCE   a slot: where an instance is placed. It is live while that host has the same token
 *
 * A host's field `stopped` is an earlier token of the same supervisor, under which no numbered instance runs any more.
 */
#ifndef SUPERVISOR_MODEL_H
#define SUPERVISOR_MODEL_H

#include "supervisor/tree.h"

#define MODEL_PREFIX "v1/"
#define SERVICES_PREFIX MODEL_PREFIX "services/"
#define HOSTS_PREFIX MODEL_PREFIX "hosts/"
#define SLOTS_PREFIX MODEL_PREFIX "instances/"
#define MODEL_PATH_BYTES 256
#define HOST_NAME_BYTES 72
#define GRACE_DEFAULT_NS (5 * SECOND_NS)
#define GRACE_MAX_NS (3600 * SECOND_NS)

/* Stored as numbers. In the last two there may be a process. */
enum slot_state { SLOT_WAITING, SLOT_BACKOFF, SLOT_STARTING, SLOT_RUNNING };

struct instance_name {
	char service[TREE_NAME_MAX + 1], process[TREE_NAME_MAX + 1];
	char id[HOST_NAME_BYTES + 1]; /* a number, or "@HOST" */
};

struct model_slot {
	struct instance_name name;
	char host[HOST_NAME_BYTES];
	enum slot_state state;
	uint64_t token, epoch, pid, restarts, delay_ns;
	uint64_t failures; /* in a row, on this host */
	uint64_t tried;    /* the hosts that it has left after failures: a bit for each, by position modulo 64 */
	uint64_t grace_ns; /* of its host; 0: version 0.1.0 wrote the slot */
	uint64_t revision, seen_ns, stopped_ns; /* not stored */
	bool has_stopped;                       /* not stored: its process is known to have ended */
};

struct model_host {
	char name[HOST_NAME_BYTES];
	struct weft_value *record;
	struct weft_cpuset cores;
	uint64_t token;
	unsigned int load, siblings; /* scratch for placement */
};

/* Sorted by path. */
struct model_table {
	struct model_entry {
		char *path;
		void *item;
	} * entries;
	size_t count;
};

/* Zero it to begin with. */
struct model {
	struct model_table services, hosts, slots;
};

/* A value of type WEFT_VALUE_NONE deletes. -WEFT_ENOMEM; -WEFT_EINVAL: the record is invalid, and counts as deleted. */
int weft__model_update(struct model *model, const struct weft_config_entry *entry, uint64_t now_ns);
void weft__model_clear(struct model *model);
/* Takes any change, in any order, and notes the slots whose processes it proves to have stopped. */
void weft__model_note_stopped(struct model *model, const struct weft_config_change *change);

/* NULL if there is none. */
struct tree *weft__model_service(const struct model *model, const char *name);
struct model_host *weft__model_host(const struct model *model, const char *name);
struct model_slot *weft__model_slot(const struct model *model, const struct instance_name *name);

/* The process that the instance belongs to, if its service has not failed and wants it on that host. */
const struct tree_node *weft__model_wanted(const struct model *model, const struct instance_name *name,
					   const struct model_host *host);
/* The slot's host, or NULL if the slot is not live. */
struct model_host *weft__slot_host(const struct model *model, const struct model_slot *slot);
/*
 * For a slot that is not live: the time by which its process has stopped. The first call starts the wait. A slot without a grace
 * time gets the caller's, or the default if that is longer.
 */
uint64_t weft__slot_stopped_ns(struct model_slot *slot, uint64_t own_grace_ns, uint64_t now_ns);
bool weft__host_fits(const struct model_host *host, const struct tree_node *process);

/* Of instance `number`, or for a per-host process of the one on host. */
struct instance_name weft__instance_name(const struct tree *tree, const struct tree_node *process, int number,
					 const struct model_host *host);
/* Returns path. */
char *weft__slot_path(const struct instance_name *name, char path[MODEL_PATH_BYTES]);
int weft__slot_encode(const struct model_slot *slot, struct weft_value **out);

#endif
