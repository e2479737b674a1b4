/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The names of holders' sockets, and the list of trusted users.
 */
#include "common/rendezvous.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/hash.h>

int weft__rendezvous_init(struct cache_rendezvous *rendezvous, const char *cluster, const char *member, const char *dir,
			  const uint32_t *uids, unsigned int uid_count)
{
	int rc;

	*rendezvous = (struct cache_rendezvous){0};
	cluster = weft__local_setting(cluster, "WEFT_CLUSTER", "weft");
	dir = weft__local_setting(dir, "WEFT_RUNTIME_DIR", "");
	if (!weft__local_is_name(cluster, sizeof rendezvous->cluster - 1))
		return weft_set_error(WEFT_EINVAL, "cluster \"%.64s\": its name is 1 to %zu of [A-Za-z0-9._-]", cluster,
				      sizeof rendezvous->cluster - 1);
	if (member && strlen(member) >= sizeof rendezvous->member)
		return weft_set_error(WEFT_EINVAL, "member \"%.64s\": the name is too long", member);
	if (strlen(dir) + sizeof "/cache@0123456789abcdef" > sizeof rendezvous->dir)
		return weft_set_error(WEFT_EINVAL, "directory %s is too long for the path of the cache's socket", dir);
	snprintf(rendezvous->cluster, sizeof rendezvous->cluster, "%s", cluster);
	snprintf(rendezvous->member, sizeof rendezvous->member, "%s", member ? member : "");
	snprintf(rendezvous->dir, sizeof rendezvous->dir, "%s", dir);
	rc = weft__local_users(uids, uid_count, &rendezvous->uids, &rendezvous->uid_count);
	if (rc == 0 && !uids)
		rc = weft__local_users_from_environment(&rendezvous->uids, &rendezvous->uid_count);
	if (rc == 0)
		rc = weft__local_users_add_owner(dir, &rendezvous->uids, &rendezvous->uid_count);
	if (rc < 0)
		weft__rendezvous_fini(rendezvous);
	return rc;
}

void weft__rendezvous_fini(struct cache_rendezvous *rendezvous)
{
	free(rendezvous->uids);
	rendezvous->uids = NULL;
}

/* Beside the sockets of nodes, whose names have no '@'. The two names are hashed because they may not fit into an address. */
socklen_t weft__rendezvous_address(const struct cache_rendezvous *rendezvous, uint32_t uid, const char *member,
				   struct sockaddr_un *out)
{
	static const uint64_t key[2];
	char names[sizeof rendezvous->cluster + CACHE_MEMBER_BYTES];
	int len = snprintf(names, sizeof names, "%s/%s", rendezvous->cluster, member);
	uint64_t hash = weft_siphash(key, names, (size_t)len);

	return weft__local_address(out, rendezvous->dir, uid, "cache@%016" PRIx64, hash);
}

bool weft__rendezvous_trusts(const struct cache_rendezvous *rendezvous, int socket_fd, struct ucred *peer)
{
	return weft__local_peer(socket_fd, rendezvous->uids, rendezvous->uid_count, peer);
}
