/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The access rules in force, which the runner and the overlay's thread share.
 */
#ifndef WEFTD_ACCESS_H
#define WEFTD_ACCESS_H

#include "rules.h"

#include <pthread.h>
#include <weft/node.h>

struct access {
	const char *member; /* this one's name */
	uint32_t own_uid;
	pthread_mutex_t lock; /* for the rest */
	struct weft_value *rules;
	struct weft_value *leader_rules; /* its certificate rules, or NULL */
	bool awaits_leader_rules;
	uint64_t logged_until_ns; /* each line moves it on */
	unsigned int unlogged;
	struct weft_node *node; /* the overlay's thread sets and uses it */
};

/* Keeps member, and takes rules. */
void access_init(struct access *access, const char *member, struct weft_value **rules);
void access_fini(struct access *access);
/* Swaps *rules with those in force. Returns whether they differ. */
bool access_replace(struct access *access, struct weft_value **rules);
/* Its user is the struct access. Logs what it denies. */
weft_authorize_fn access_authorize;
/* The same for replicated data, with or without rules. -WEFT_EAGAIN: the leader's rules are not known yet. */
weft_authorize_fn access_authorize_state;

#endif
