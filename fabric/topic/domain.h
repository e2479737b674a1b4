/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How the sessions of a host find each other. Each listens on the lowest free of a domain's numbered Unix sockets, and then
 * connects to all the others. Of any two, at least the later one finds the other, so nobody polls and nobody leads.
 */
#ifndef WEFT_TOPIC_DOMAIN_H
#define WEFT_TOPIC_DOMAIN_H

#include <weft/topic.h>
#include <weft_internal/local_socket.h>

#define TOPIC_BRIDGE_SLOT 0u
#define TOPIC_SLOTS 257u
#define TOPIC_DIR_BYTES 86 /* leaves room in a socket's path for "/@0123456789abcdef@256" */

struct topic_domain {
	uint64_t id;                          /* of the cluster's and the member's name */
	char dir[TOPIC_DIR_BYTES];            /* "": abstract sockets */
	struct weft__local_user_dir user_dir; /* if dir is another user's */
	uint32_t *uids;                       /* ours first */
	unsigned int uid_count;
	int fd; /* listens; -1 before weft__topic_domain_listen */
	unsigned int slot;
	struct weft__local_name name;
	bool has_tried; /* only the first listen waits for the directory's lock; later ones run among other work */
};

/* member may be NULL. -WEFT_EINVAL, -WEFT_ENOMEM; call fini even then. */
int weft__topic_domain_init(struct topic_domain *domain, const struct weft_topics_opts *opts, const char *member);
void weft__topic_domain_fini(struct topic_domain *domain);
/* -WEFT_EADDRINUSE (the domain has a bridge), -WEFT_ENOSPC, or the system's error. */
int weft__topic_domain_listen(struct topic_domain *domain, bool is_bridge);
/* Whether its socket file has been removed or replaced. */
bool weft__topic_domain_has_lost_file(const struct topic_domain *domain);
void weft__topic_domain_stop_listening(struct topic_domain *domain);
/* Connects to each other session. found takes the descriptor; its error ends the search. */
int weft__topic_domain_connect(const struct topic_domain *domain, int (*found)(int fd, unsigned int slot, void *user),
			       void *user);
/* The user of a bridge in this domain, allowed or not, or -1 if the kernel lists none. */
int64_t weft__topic_domain_bridge_user(const struct topic_domain *domain);
/* The process at the other end, or -1 if its user is not allowed. */
pid_t weft__topic_domain_peer(const struct topic_domain *domain, int fd, uint32_t *uid);
/* Whether the session at the other end of fd, in process pid, is still there. fd may be -1. */
bool weft__topic_domain_is_alive(int fd, pid_t pid);
/* As recv. */
ssize_t weft__topic_domain_read(int fd, void *buffer, size_t size_bytes);

#endif
