/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The names of holders' sockets, and the list of trusted users.
 */
#include "common/rendezvous.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/parse.h>

#define CLUSTER_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

static const char *setting(const char *given, const char *variable, const char *otherwise)
{
	const char *text = given ? given : secure_getenv(variable);

	return text && *text ? text : otherwise;
}

static int add_uid(struct cache_rendezvous *rendezvous, uint32_t uid)
{
	uint32_t *uids = realloc(rendezvous->uids, (rendezvous->uid_count + 1) * sizeof *uids);

	if (!uids)
		return weft_set_error(WEFT_ENOMEM, "no memory for a list of users");
	uids[rendezvous->uid_count++] = uid;
	rendezvous->uids = uids;
	return 0;
}

static int parse_uid(void *rendezvous, char *text)
{
	uint64_t uid;

	if (weft_parse_number(text, 0, UINT32_MAX - 1, &uid) < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_ALLOWED_UIDS: \"%.40s\" is not a user id; see `id -u NAME`",
				      text);
	return add_uid(rendezvous, (uint32_t)uid);
}

int weft__rendezvous_init(struct cache_rendezvous *rendezvous, const char *cluster, const char *member, const char *dir,
			  const uint32_t *uids, unsigned int uid_count)
{
	const char *allowed = setting(NULL, "WEFT_ALLOWED_UIDS", "none");
	int rc;

	*rendezvous = (struct cache_rendezvous){0};
	cluster = setting(cluster, "WEFT_CLUSTER", "weft");
	dir = setting(dir, "WEFT_RUNTIME_DIR", "");
	if (strlen(cluster) >= sizeof rendezvous->cluster || cluster[strspn(cluster, CLUSTER_LETTERS)])
		return weft_set_error(WEFT_EINVAL, "cluster \"%.64s\": its name is 1 to %zu of [A-Za-z0-9._-]", cluster,
				      sizeof rendezvous->cluster - 1);
	if (member && strlen(member) >= sizeof rendezvous->member)
		return weft_set_error(WEFT_EINVAL, "member \"%.64s\": the name is too long", member);
	if (strlen(dir) + sizeof "/cache@0123456789abcdef" > sizeof rendezvous->dir)
		return weft_set_error(WEFT_EINVAL, "directory %s is too long for the path of the cache's socket", dir);
	snprintf(rendezvous->cluster, sizeof rendezvous->cluster, "%s", cluster);
	snprintf(rendezvous->member, sizeof rendezvous->member, "%s", member ? member : "");
	snprintf(rendezvous->dir, sizeof rendezvous->dir, "%s", dir);
	rc = add_uid(rendezvous, geteuid());
	for (unsigned int i = 0; i < uid_count && rc == 0; i++)
		rc = add_uid(rendezvous, uids[i]);
	if (rc == 0 && !uids && strcmp(allowed, "none") != 0)
		rc = weft_parse_list(allowed, ',', parse_uid, rendezvous);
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

	*out = (struct sockaddr_un){.sun_family = AF_UNIX};
	if (*rendezvous->dir)
		len = snprintf(out->sun_path, sizeof out->sun_path, "%.84s/cache@%016" PRIx64, rendezvous->dir, hash);
	else
		len = snprintf(out->sun_path + 1, sizeof out->sun_path - 1, "weft/%u/cache@%016" PRIx64, uid, hash);
	return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
}

bool weft__rendezvous_trusts(const struct cache_rendezvous *rendezvous, int socket_fd, struct ucred *peer)
{
	socklen_t len = sizeof *peer;

	*peer = (struct ucred){.uid = UINT32_MAX};
	if (getsockopt(socket_fd, SOL_SOCKET, SO_PEERCRED, peer, &len) < 0)
		return false;
	for (unsigned int i = 0; i < rendezvous->uid_count; i++)
		if (peer->uid == rendezvous->uids[i])
			return true;
	return false;
}
