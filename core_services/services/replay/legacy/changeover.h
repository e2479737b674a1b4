/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the private logs of a recording into one replicated log, once the cluster's upgrade is finished.
 *
 * When all listed recorders run this version, each *freezes*: it durably stops taking messages from publishers. When all are
 * frozen, each *drains* the others, so that all logs have the same messages. The best log then becomes the beginning of the
 * replicated one. The other recorders *move* theirs to a subdirectory, where it serves their cursors until it expires.
 *
 * A freeze holds for one version of the config. If a recorder falls silent, the others raise the version, and so *thaw*.
 */
#ifndef WEFT_REPLAY_CHANGEOVER_H
#define WEFT_REPLAY_CHANGEOVER_H

#include "replay/fetch.h"

struct recorder_changeover {
	uint64_t config_version, frozen_ns; /* since when all recorders of that version are frozen; 0: they are not */
	uint64_t phase, heartbeat_ns;       /* what it has announced, and when to repeat that */
	uint64_t rank;                      /* of its log */
	uint64_t warn_ns;                   /* when to log which recorders it waits for */
	uint64_t damage_end;                /* of the last damage that the rank counts, or 0 */
	struct replay_source moved;
};

/* After each step of a named recorder with a private log. Errors as weft_recorder_run. */
int weft__changeover_poll(struct weft_recorder *recorder);
/* Before a replica starts: finishes an interrupted move, and opens the moved log. */
int weft__changeover_resume(struct weft_recorder *recorder);
/* Deletes the moved log once its messages have expired from the replicated one. */
void weft__changeover_trim(struct weft_recorder *recorder);
void weft__changeover_close(struct weft_recorder *recorder);

#endif
