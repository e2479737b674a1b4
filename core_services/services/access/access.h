/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The access rules in force, which the runner and the overlay's thread share.
 */
#ifndef WEFTD_ACCESS_H
#define WEFTD_ACCESS_H

#include "access/rules.h"

#include <pthread.h>
#include <stdatomic.h>

struct access {
	const char *member; /* this one's name */
	uint32_t own_uid;
	_Atomic bool has_any, limits_users; /* summaries of sets; relaxed, since sets is read only with the lock */
	pthread_mutex_t lock; /* for the rest; only the runner changes sets, and it may read them without */
	struct rule_sets sets;
	uint64_t stored_hash;   /* rules_hash of sets.stored, or 0 */
	uint64_t enforced_hash; /* of the applied rules that the services have taken over, or 0 */
	bool awaits_stored_rules;
	const char *exclusion;    /* why the other hosts shut this one out, or NULL */
	uint64_t logged_until_ns; /* each line moves it on */
	unsigned int unlogged;
};

/* Keeps member, and takes rules. */
void access_init(struct access *access, const char *member, struct weft_value **rules);
void access_fini(struct access *access);
/* Swaps *rules with those of the file. Returns whether they differ. */
bool access_replace(struct access *access, struct weft_value **rules);
/* Takes rules, which may be NULL. */
void access_replace_stored(struct access *access, struct weft_value *rules, bool is_applied, uint64_t hash);
/* Whether this host has a rules file or applied rules. Thread: any. */
bool access_limits_users(const struct access *access);
/* Whether it has those, or stored certificate rules. Thread: any. */
bool access_has_rules(const struct access *access);
/* Its user is the struct access. Logs what it denies. */
weft_authorize_fn access_authorize;
/* The same for the host alone, by the stored rules alone. */
weft_authorize_fn access_authorize_stored;
/* access_authorize, for replicated data, whose changes no other host confirms. -WEFT_EAGAIN: the stored rules are not known yet. */
weft_authorize_fn access_authorize_local;

#endif
