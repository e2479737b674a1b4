/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Named recordings in the configuration: one key each, with the pattern, the copies and the recorders that have joined.
 */
#ifndef WEFT_REPLAY_RECORDINGS_H
#define WEFT_REPLAY_RECORDINGS_H

#include "replay/protocol.h"

#include <weft/config.h>

/* *out keeps entry. False: the value is not that of a recording. */
bool weft__recording_parse(const struct weft_config_entry *entry, struct weft_recording_info *out);
/* -WEFT_EINVAL. */
int weft__recording_check(const char *name, unsigned int copies);

struct recording_change {
	const char *name;
	const char *pattern; /* NULL: any */
	unsigned int copies;
	bool may_create, sets_copies; /* otherwise copies counts only if it creates the recording */
	uint64_t joining, leaving;    /* recorders, or 0 */
	bool checks_copies;           /* -WEFT_ECONFLICT if the recording has other copies */
	bool is_disk_failing;         /* of `joining` */
	bool *is_added;               /* unless NULL, set if `joining` is missing from the list */
};

/* Errors as weft_recording_set and weft_recording_forget. */
int weft__recording_change(struct weft_control *control, const struct recording_change *change, uint64_t deadline_ns);

#endif
