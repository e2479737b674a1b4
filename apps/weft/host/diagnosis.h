/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out why a host does not serve, from its files, its weftd and the cluster's voters. It changes nothing. */
#ifndef HOST_DIAGNOSIS_H
#define HOST_DIAGNOSIS_H

#include "host/install.h"

#include <weft/raft.h>

enum host_fault {
	FAULT_NONE,
	FAULT_STOPPED,
	FAULT_NOT_SERVING,   /* although weftd runs; it says why */
	FAULT_NO_CLUSTER,    /* weftd runs, and no voter has a leader */
	FAULT_LOG,           /* it is lost or damaged */
	FAULT_OTHER_CLUSTER, /* the voters that answer have another cluster id */
	FAULT_COPY,          /* another host runs with this one's credentials */
	FAULT_REMOVED,
	FAULT_REFUSED, /* the voters that answer do not accept this host's certificate */
};

struct diagnosis {
	enum host_fault fault;
	char text[2 * WEFT_ERROR_BYTES];
	bool lacks_address;    /* no NIC has the address in the settings */
	bool is_log_redundant; /* the cluster has all that this host's log may have acknowledged */
	bool is_running;
	bool has_leader;                 /* a voter has answered or refused this host */
	uint64_t group;                  /* the cluster that this host belongs to, or 0 */
	struct weft_storage_report *log; /* NULL: there is none */
	struct weft_raft_status *local;  /* NULL: weftd does not answer */
	json_t *reply;                   /* to the request "status"; NULL: no voter has answered */
};

/* Asks `servers`, unless that is NULL, before the saved ones. Call diagnosis_fini also after an error. */
int diagnose(const struct install *install, const struct servers *servers, struct diagnosis *out);
void diagnosis_fini(struct diagnosis *diagnosis);
/* For `weft init` and `weft join` on a member: fails unless it can take part. With servers, the cluster must answer. */
int diagnosis_check_member(const struct install *install, const struct servers *servers);

#endif
