/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the commands that talk to a cluster share: their options, the way to a member, and what an error makes of the exit status.
 */
#ifndef CLUSTER_H
#define CLUSTER_H

#include "common/command.h"
#include "common/output.h"

#include <jansson.h>
#include <weft/control.h>

/* Beside 0, 1 (it failed, or was refused) and STATUS_USAGE. */
#define STATUS_NOT_FOUND 3
#define STATUS_CONFLICT 4    /* it is not as the command expected it, or the name is taken */
#define STATUS_UNAVAILABLE 5 /* no member, no leader, or no answer in time: a change may yet be made */

enum { OPTION_CLUSTER = 0x1000, OPTION_MEMBER, OPTION_TIMEOUT, OPTION_JSON };

/* For the end of a command's options. */
/* clang-format off */
#define CLUSTER_OPTIONS \
	{"cluster", OPTION_CLUSTER, "NAME", 0, "the cluster (default: $WEFT_CLUSTER, else weft)", 1}, \
	{"member", OPTION_MEMBER, "NAME", 0, "use this member on the local host (default: any)", 1}, \
	{"timeout", OPTION_TIMEOUT, "TIME", 0, "the timeout of each request, as in 500ms or 2m (default: 5s)", 1}, \
	{"json", OPTION_JSON, NULL, 0, "print JSON", 1}
/* clang-format on */

/* All zero to begin with. */
struct cluster {
	const char *name, *member;
	uint64_t timeout_ns;
	bool json;
	weft_control_event_fn *on_event; /* may be set before connecting; its user is this */
	struct weft_node *node;
	struct weft_control *control;
	bool stops_itself; /* when the cluster is replaced, however long that takes */
	/* Of common/outage.c. */
	struct weft_timer outage_timer;
	unsigned int failed_checks, replaced_checks;
	bool is_monitored, is_replaced;
};

/* For the default of a command's parser: 0, or ARGP_ERR_UNKNOWN. */
error_t cluster_option(struct cluster *cluster, int key, const char *arg);
/* The parser of a command that has only CLUSTER_OPTIONS; its input is the cluster. */
error_t cluster_parser(int key, char *arg, struct argp_state *state);
/* Opens node and control. Returns 0, or the exit status, having said why. */
int cluster_connect(struct cluster *cluster);
/*
 * For a connected command that may run for long. Reports outages and their end on standard error. If the cluster is replaced and
 * the command has not ended a moment later, says so and exits with STATUS_UNAVAILABLE.
 */
void cluster_monitor(struct cluster *cluster);
/* Also of one that is not connected. */
void cluster_disconnect(struct cluster *cluster);
/* For an event filter: the connected member with --local, else NULL. */
const char *cluster_scope(const struct cluster *cluster);
/* For a call that begins now. */
uint64_t cluster_deadline(const struct cluster *cluster);
/* The exit status for what a call has returned; unless that is 0, prints the last error. */
int cluster_status(int error);

#endif
