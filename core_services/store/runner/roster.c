/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the roster in the store (weft_internal/roster_keys.h) with the hosts that the leader has heard of. */
#include "runner/ca_guard.h"
#include "runner/runner.h"

#include <ctype.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/config.h>
#include <weft_internal/roster_keys.h>

#define MIRRORS_PREFIX ROSTER_NAMESPACE "/" ROSTER_MIRRORS_FOLDER
#define HOSTS_PREFIX ENROLLMENT_NAMESPACE "/hosts/"
#define ROLES_FOLDER "roles/"
#define REMOVED_PREFIX "weft/access/removed/" /* by `weft raft remove` */

static int compare_names(const void *a, const void *b)
{
	return strcasecmp(a, b); /* enrollment records them in lower case */
}

/* The set is a tree of tsearch(3). False: it had the name already. Without memory, a host is rather listed twice than not at all. */
static bool add_name(void **set, const char *name)
{
	char *copy;

	if (tfind(name, set, compare_names))
		return false;
	copy = strdup(name);
	if (copy && !tsearch(copy, set, compare_names))
		free(copy);
	return true; /* NOLINT(clang-analyzer-unix.Malloc): the tree has taken the copy */
}

/* Adds the names in a folder, and unless visit is NULL, visits the new ones. */
static void add_folder(struct replica *replica, void **known, const char *prefix, roster_visit_fn *visit, void *user)
{
	const struct weft_member *member = WEFT_CONTAINER_OF(replica, struct weft_member, replica);
	char key[KEY_MAX_BYTES + 1], after[sizeof key] = "", address[RAFT_ADDRESS_MAX + 1];
	const char *name = key + strlen(prefix);

	for (; weft_member_config_next(member, prefix, after, key, sizeof key) == 0; strcpy(after, key))
		if (weft__runner_name_valid(name, WEFT_NAME_MAX) && add_name(known, name) && visit)
			visit(name, weft__roster_address(replica, name, address) ?: "", user);
}

const char *weft__roster_address(struct replica *replica, const char *name, char out[RAFT_ADDRESS_MAX + 1])
{
	char path[sizeof ROSTER_MIRRORS_FOLDER + WEFT_NAME_MAX], buffer[2 * RAFT_ADDRESS_MAX];
	struct weft_config_entry entry;

	snprintf(path, sizeof path, ROSTER_MIRRORS_FOLDER "%.*s", WEFT_NAME_MAX, name);
	if (weft_member_config_get(WEFT_CONTAINER_OF(replica, struct weft_member, replica), ROSTER_NAMESPACE, path,
				   buffer, sizeof buffer, &entry) < 0 ||
	    entry.value.type != WEFT_VALUE_STRING)
		return NULL;
	snprintf(out, RAFT_ADDRESS_MAX + 1, "%s", entry.value.string);
	return out;
}

bool weft__roster_has_left(const struct replica *replica, const char *name)
{
	return weft__ca_guard_has_record(replica, "left/", name) && !weft__ca_guard_has_record(replica, "hosts/", name);
}

int weft__member_assigned_role(const struct weft_member *member, const char *name)
{
	const struct raft_membership *membership = weft__replica_membership(&member->replica);

	for (unsigned int i = 0; membership && i < membership->count; i++)
		if (strcasecmp(membership->members[i].name, name) == 0)
			return (int)((membership->members[i].flags & ROLE_GIVEN_MASK) >> ROLE_GIVEN_SHIFT);
	return -WEFT_ENOENT;
}

void weft__roster_restore_role(struct replica *replica, struct raft_member *newcomer)
{
	char path[sizeof ROLES_FOLDER + WEFT_NAME_MAX], buffer[64];
	struct weft_config_entry entry;

	snprintf(path, sizeof path, ROLES_FOLDER "%.*s", WEFT_NAME_MAX, newcomer->name);
	for (char *at = path; *at; at++)
		*at = (char)tolower((unsigned char)*at);
	if (weft_member_config_get(WEFT_CONTAINER_OF(replica, struct weft_member, replica), ENROLLMENT_NAMESPACE, path,
				   buffer, sizeof buffer, &entry) < 0 ||
	    entry.value.type != WEFT_VALUE_STRING)
		return;
	for (unsigned int role = WEFT_MEMBER_LEARNER; role <= WEFT_MEMBER_CLIENT; role++)
		if (strcmp(entry.value.string, weft_member_role_name(role)) == 0)
			newcomer->flags |= role << ROLE_GIVEN_SHIFT;
}

void weft__roster_visit_unheard(struct replica *replica, roster_visit_fn *visit, void *user)
{
	const struct raft_membership *membership = weft__replica_membership(replica);
	void *known = NULL;
	const struct mirror_record *record;

	for (unsigned int i = 0; i < membership->count; i++)
		add_name(&known, membership->members[i].name);
	for (unsigned int i = 0; (record = weft__mirror_record(replica->mirroring.protocol, i)); i++)
		add_name(&known, record->member.name);
	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		if (PEER_OF(at)->is_removed) /* its key is written a moment later */
			add_name(&known, PEER_OF(at)->name);
	add_folder(replica, &known, MIRRORS_PREFIX, visit, user);
	add_folder(replica, &known, REMOVED_PREFIX, NULL, NULL);
	add_folder(replica, &known, HOSTS_PREFIX, visit, user);
	tdestroy(known, free);
}
