/* SPDX-License-Identifier: Apache-2.0 */
/* What the program that runs a member can read from it directly. */
#include "config/key.h"
#include "runner/runner.h"
#include "state/store.h"

#include <string.h>
#include <weft/config.h>

struct weft_node *weft_member_node(struct weft_member *member)
{
	return member->replica.node;
}

uint64_t weft_member_group(const struct weft_member *member)
{
	return weft__replica_group(&member->replica);
}

void weft_member_peers(const struct weft_member *member, weft_member_peer_fn *visit, void *user)
{
	const struct raft_membership *membership = weft__replica_membership(&member->replica);

	for (unsigned int i = 0; membership && i < membership->count; i++) {
		const struct raft_member *peer = &membership->members[i];

		if (strcmp(peer->name, member->replica.self.name) != 0)
			visit(peer->name, peer->address, weft__level_of(peer) >= FEATURE_LEVEL_MIRRORS, user);
	}
}

int weft_member_config_get(const struct weft_member *member, const char *ns, const char *path, void *buffer,
			   size_t size_bytes, struct weft_config_entry *out)
{
	const struct state *state = member->replica.state;
	const struct version *version;
	char room[KEY_MAX_BYTES];
	struct key key;
	int rc = weft__config_key(ns, path, room, &key);

	if (rc < 0)
		return rc;
	version = weft__store_get(weft__state_store(state), key, weft__state_revision(state));
	if (!version)
		return weft_set_error(WEFT_ENOENT, "namespace \"%s\" has no \"%s\"", ns, path);
	if (version->value_bytes > size_bytes)
		return weft_set_error(WEFT_ETRUNCATED, "\"%s\" needs a buffer of %zu bytes", path,
				      (size_t)version->value_bytes);
	memcpy(buffer, version_value(version), version->value_bytes);
	*out = (struct weft_config_entry){.path = path,
					  .revision = version->revision,
					  .created = version->created,
					  .lease = version->owner,
					  .as_of = weft__state_revision(state)};
	return weft_value_decode(buffer, version->value_bytes, &out->value);
}
