/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metrics of the lag of a recording's consumer groups. Its primary keeps them, because it knows the end of the log, and
 * runs even if a group's members hang or are gone.
 */
#ifndef WEFT_REPLAY_CONSUMER_LAG_H
#define WEFT_REPLAY_CONSUMER_LAG_H

#include "replay/log.h"

#include <weft/control.h>

/* Begins as zeros. */
struct consumer_lag {
	const struct recording *log; /* NULL: this recorder is not the primary */
	struct group_gauge *gauges;  /* a list, in the order of the scan */
	struct group_gauge **next;   /* where the scan's next group belongs; NULL: no scan is running */
	struct group_gauge *current; /* whose keys the scan is at, or NULL */
	uint64_t scan_ns;            /* when the next is due */
};

/* Keeps log, which is NULL unless this recorder is the primary. The store's answers arrive in the turns of control. */
void weft__consumer_lag_poll(struct consumer_lag *lag, struct weft_control *control, const struct recording *log);
/* After control is closed. */
void weft__consumer_lag_close(struct consumer_lag *lag);

#endif
