/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The access rules in force, which the runner and the overlay's thread share.
 */
#ifndef WEFTD_ACCESS_H
#define WEFTD_ACCESS_H

#include "access/rules.h"

#include <pthread.h>

struct access {
	const char *member; /* this one's name */
	uint32_t own_uid;
	pthread_mutex_t lock; /* for the rest */
	struct weft_value *rules;
	struct weft_value *stored_rules; /* the cluster's certificate rules, or NULL */
	bool awaits_stored_rules;
	const char *exclusion;    /* why the other hosts shut this one out, or NULL */
	uint64_t logged_until_ns; /* each line moves it on */
	unsigned int unlogged;
};

/* Keeps member, and takes rules. */
void access_init(struct access *access, const char *member, struct weft_value **rules);
void access_fini(struct access *access);
/* Swaps *rules with those in force. Returns whether they differ. */
bool access_replace(struct access *access, struct weft_value **rules);
/* Its user is the struct access. Logs what it denies. */
weft_authorize_fn access_authorize;
/* The same for the host alone, by the stored rules. Allows everything if this host has certificate rules of its own. */
weft_authorize_fn access_authorize_stored;
/* Both, for what no other host can check: replicated data. -WEFT_EAGAIN: the stored rules are not known yet. */
weft_authorize_fn access_authorize_local;

#endif
