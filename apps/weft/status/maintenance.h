/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of `weft status` for an upgrade: versions, and whether a restart or a rollback is safe.
 */
#ifndef STATUS_MAINTENANCE_H
#define STATUS_MAINTENANCE_H

#include "upgrade/upgrade.h"

#include <weft_internal/health.h>

struct maintenance {
	json_t *hosts;    /* from hosts_list, or NULL */
	json_t *own;      /* this host's answer to the query "host", or NULL */
	json_t *versions; /* from the roster, by name in lower case */
	json_t *slow_traffic;
	const struct health *health;
	json_t *upgrade;  /* from upgrade_describe */
	bool is_enrolled; /* the cluster is from `weft init` */
	json_t *obstacles,
		*unchecked; /* why a rollback is not safe, and the hosts that have not said; both NULL if own is */
};

/* Asks the local weftd, and the others unless that rules out a rollback. What is not answered within a second stays unknown. */
void maintenance_collect(const struct cluster *cluster, const struct weft_raft_status *status,
			 const struct health *health, struct maintenance *out);
void maintenance_fini(struct maintenance *maintenance);
/* For a host that is down, the version that it last ran. NULL: unknown. */
const char *maintenance_version(const struct maintenance *maintenance, const char *member);
/* Adds to the JSON of `weft status`, and to its members and mirrors. */
void maintenance_add_json(const struct maintenance *maintenance, const struct weft_raft_status *status,
			  bool is_available, json_t *json);
void maintenance_print(const struct maintenance *maintenance, const struct weft_raft_status *status, bool is_available);

#endif
