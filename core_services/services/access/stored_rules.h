/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows the cluster's rules in this member's copy of the store, and saves them in the data directory. Without a leader, a member
 * that restarts cannot tell that the end of its log is committed, and a mirror has no log at all. All of it is the runner's.
 */
#ifndef WEFTD_STORED_RULES_H
#define WEFTD_STORED_RULES_H

#include "access/access.h"

#include <weft/member.h>

struct stored_rules {
	struct access *access;
	const char *data_dir;    /* or NULL */
	uint64_t saved_revision; /* of the store; until the member's copy has it, the saved rules are the newer ones */
	uint64_t store_revision, key_revision; /* as last read */
	char *buffer;
};

/* Puts the known rules into force, before the member's first turn. Keeps access and data_dir. Call stored_rules_fini also after an error. */
int stored_rules_init(struct stored_rules *stored, struct access *access, struct weft_member *member,
		      const char *data_dir);
void stored_rules_fini(struct stored_rules *stored);
/* Returns whether the rules have changed. It is cheap enough for every turn. */
bool stored_rules_follow(struct stored_rules *stored, const struct weft_member *member);

#endif
