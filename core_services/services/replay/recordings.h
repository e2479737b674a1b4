/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Named recordings in the configuration: one key each, with the pattern, the copies and the recorders that have joined.
 */
#ifndef WEFT_REPLAY_RECORDINGS_H
#define WEFT_REPLAY_RECORDINGS_H

#include "replay/protocol.h"

#include <weft/config.h>

#define RECORDER_NAME "weft.recorders/%016" PRIx64 /* in the registry, while that recorder runs */
#define RECORDER_NAME_BYTES 32

/* *out keeps entry, and its is_down only says which recorders register. False: the value is not that of a recording. */
bool weft__recording_parse(const struct weft_config_entry *entry, struct weft_recording_info *out);
/* -WEFT_EINVAL. */
int weft__recording_check(const char *name, unsigned int copies);

struct recording_change {
	const char *name;
	const char *pattern; /* NULL: any */
	unsigned int copies;
	bool may_create, sets_copies;        /* otherwise copies counts only if it creates the recording */
	uint64_t joining, leaving;           /* recorders, or 0 */
	bool is_absent;                      /* `joining` is another recorder, and is only added if it is missing */
	bool checks_copies;                  /* -WEFT_ECONFLICT if the recording has other copies */
	bool is_disk_failing, is_registered; /* of `joining` */
	/* Its log. The first recorder makes the recording replicated, if that is empty and the upgrade is finished. */
	enum joining_log { JOINS_AS_BEFORE, JOINS_EMPTY, JOINS_PRIVATE, JOINS_REPLICATED } log;
	bool *is_added; /* unless NULL, set if `joining` is missing from the list */
};

/* -WEFT_ECONFLICT, for a recorder whose log a replicated recording cannot take over. */
int weft__recording_refuse_private(const char *name);
/* Errors as weft_recording_set and weft_recording_forget. */
int weft__recording_change(struct weft_control *control, const struct recording_change *change, uint64_t deadline_ns);

#endif
