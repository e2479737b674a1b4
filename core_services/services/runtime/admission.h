/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether this host may take part in the overlay. It belongs to the runner's thread.
 */
#ifndef WEFTD_ADMISSION_H
#define WEFTD_ADMISSION_H

#include "runtime/roster.h"

struct admission {
	struct weft_member *member;
	const char *data_dir, *address;
	const char *refusal; /* why this host takes no part, or NULL */
	uint64_t outage_ns;  /* from when silence counts as an outage of the leader */
	bool is_saved;       /* the disk says that it was admitted as a mirror at this address */
};

/* Keeps its arguments. */
void admission_init(struct admission *admission, struct weft_member *member, const char *data_dir, uint64_t outage_ns);
/* A host that has joined stays admitted until it is refused. */
bool admission_check(struct admission *admission, bool has_joined, uint64_t now_ns);

#endif
