/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The query "host": what a host says about its access rules and its stored formats.
 */
#ifndef WEFTD_HOST_QUERY_H
#define WEFTD_HOST_QUERY_H

#include <stdatomic.h>
#include <stdint.h>

struct queries;

struct host_query_sources {
	struct access *access;
	const char *data_dir, *event_dir, *cache_dir; /* or NULL */
	const char *newer_setting;     /* the key of one that is set, and that version 0.2.0 refuses; or NULL */
	uint64_t election_ns;          /* the member's election timeout, or 0 for that of its profile */
	_Atomic unsigned int unsaved;  /* a bit for each marker that could not be saved in data_dir; relaxed */
	_Atomic unsigned int synced;   /* and for each that this process has synced to disk; relaxed */
	_Atomic uint64_t recording;    /* see host_note_recording */
	_Atomic uint64_t recording_ns; /* when that last changed; relaxed */
	_Atomic uint64_t unrecorded;   /* see host_note_recording; relaxed */
};

/* Keeps host, until the queries have closed. */
void host_query_add(struct queries *queries, struct host_query_sources *host);
/*
 * This host's sessions are being told of the recordings that were created up to that revision, or 0. unrecorded is the filter of
 * its unrecorded markers. Thread: the overlay's.
 */
void host_note_recording(struct host_query_sources *host, uint64_t created, uint64_t unrecorded);
/* These two take a struct host_query_sources, and mark the host as having what version 0.2.0 refuses. Thread: any. */
void host_note_recorder(void *host);
void host_note_sparse_file(void *host);

#endif
