/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The access rules in force, which the runner and the overlay's thread share.
 */
#ifndef WEFTD_ACCESS_H
#define WEFTD_ACCESS_H

#include "rules.h"

#include <pthread.h>

struct access {
	const char *member; /* this one's name */
	uint32_t own_uid;
	pthread_mutex_t lock; /* for the rest */
	struct weft_value *rules;
	struct weft_value *leader_rules; /* its certificate rules; NULL if this host has its own, or leads */
	bool awaits_leader_rules;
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
/*
 * The same, with or without rules, for what no other host can check: replicated data and backups. -WEFT_EAGAIN: the leader's rules
 * are not known yet.
 */
weft_authorize_fn access_authorize_local;

#endif
