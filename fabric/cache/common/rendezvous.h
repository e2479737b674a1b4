/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where a cluster's holders listen on a host, and which users are trusted there.
 */
#ifndef CACHE_COMMON_RENDEZVOUS_H
#define CACHE_COMMON_RENDEZVOUS_H

#include <weft_internal/local_socket.h>

#define CACHE_MEMBER_BYTES 128

struct cache_rendezvous {
	char cluster[64];
	char member[CACHE_MEMBER_BYTES]; /* "": none */
	char dir[108];                   /* "": abstract sockets */
	uint32_t *uids;                  /* our own comes first */
	unsigned int uid_count;
};

/* Takes what is not given from the environment. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__rendezvous_init(struct cache_rendezvous *rendezvous, const char *cluster, const char *member, const char *dir,
			  const uint32_t *uids, unsigned int uid_count);
void weft__rendezvous_fini(struct cache_rendezvous *rendezvous);
/* The socket of a member's holder, or with "" of the default holder, when uid runs it. */
socklen_t weft__rendezvous_address(const struct cache_rendezvous *rendezvous, uint32_t uid, const char *member,
				   struct sockaddr_un *out);
/* Whether the other end of a socket belongs to a trusted user. */
bool weft__rendezvous_trusts(const struct cache_rendezvous *rendezvous, int socket_fd, struct ucred *peer);

#endif
