/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds hosts and links that are much worse than their peers, in one round of measurements (docs/observe/adaptive.md).
 */
#ifndef WEFT_ADAPTIVE_HEALTH_H
#define WEFT_ADAPTIVE_HEALTH_H

#include <stdbool.h>
#include <stddef.h>

#define HEALTH_NAME_BYTES 72
#define HEALTH_FINDINGS_MAX 64
#define HEALTH_DECAY 0.8 /* of a link's packet counts, in each round */

enum health_signal { HEALTH_LOSS, HEALTH_DELAY, HEALTH_SYNC, HEALTH_MEMORY, HEALTH_SIGNALS };

struct health_signal_info {
	const char *name, *unit;
	double threshold; /* below it, no difference matters */
};
extern const struct health_signal_info weft__health_signals[HEALTH_SIGNALS];

/* NAN: not measured. */
struct health_host {
	const char *name;
	double sync_s, memory_growth;
};

/* As one end measures it. */
struct health_link {
	size_t from, to;   /* indices of different hosts */
	double sent, lost; /* packets */
	double delay_s;    /* the round trip, less its lowest */
};

struct health_finding {
	const char *host, *peer; /* peer is "" unless it is about a link; then host sorts first */
	enum health_signal signal;
	double value, baseline;
	bool is_degraded; /* else it is only elevated: too good to act on, too bad to count as recovered */
};

struct health_report {
	const struct health_host *hosts;
	size_t host_count, finding_count;
	double medians[HEALTH_SIGNALS]; /* over the hosts; NAN with fewer than three */
	struct health_finding findings[HEALTH_FINDINGS_MAX];
};

/* Overwrites links. *out keeps hosts. False: no memory. */
bool weft__health_assess(const struct health_host *hosts, size_t host_count, struct health_link *links,
			 size_t link_count, struct health_report *out);

/*
 * The share of the recently available memory that has gone, or 0 while plenty is left. With a steady leak it passes one half when
 * half an hour remains. *average_bytes is the caller's state, at first 0.
 */
double weft__health_memory_growth(double *average_bytes, double available_bytes, double total_bytes, double elapsed_s);

#endif
