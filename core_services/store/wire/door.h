/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where processes find the members of their machine: each member listens at the first free of some Unix sockets that are named
 * after the cluster, or, if all are taken, at one named after itself. It says a Welcome there. From then on the connection's end tells either side that the other has ended; a process
 * that only goes to another member sends one byte first. All that a member sends after the Welcome is credentials.
 */
#ifndef WEFT_WIRE_DOOR_H
#define WEFT_WIRE_DOOR_H

#include <weft/api.h>
#include <weft_internal/local_socket.h>

#define DOOR_VERSION 1u /* of all that a process and a member say to each other */
#define DOOR_SLOTS 32u
#define DOOR_WELCOME_MAX_BYTES 512u
#define DOOR_CREDENTIALS_MAX_BYTES (192u << 10) /* fits a socket's default buffer; more goes in a memfd */
#define DOOR_CREDENTIALS_WITHDRAWN "W"          /* one byte in their place */
#define DOOR_ADVERTISE_MAX 200u                 /* so that a Welcome fits */
#define SHARED_ADDRESS "member:"                /* how an address on a shared network begins */

struct doors {
	char cluster[33];
	char dir[sizeof(struct sockaddr_un)]; /* "": the sockets are abstract, and named after their user too */
	uint32_t *uids;                       /* who is trusted, beginning with our own */
	unsigned int uid_count;
	char named_slot[10]; /* the suffix of the socket after the DOOR_SLOTS numbered ones; "": there is none */
};

/* NULL stands for the environment's cluster and directory. Copies. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__doors_init(struct doors *doors, const char *cluster, const char *dir, const uint32_t *allowed_uids,
		     unsigned int allowed_uid_count);
/* Adds the socket of that member, if its path fits. Only a process that asks for the member by name finds it there. */
void weft__doors_add_named(struct doors *doors, const char *member);
void weft__doors_fini(struct doors *doors);

/* Those that a member of our own user may take; they come first. */
unsigned int weft__doors_slots(const struct doors *doors);
/* How many there are to knock at. */
unsigned int weft__doors_count(const struct doors *doors);
socklen_t weft__door_address(const struct doors *doors, unsigned int index, struct sockaddr_un *out);
/* One packet, with a descriptor unless passed_fd is -1. Neither waits. The second returns as recv does, and gives *passed_fd or -1. */
bool weft__door_send(int fd, const void *data, size_t len_bytes, int passed_fd);
ssize_t weft__door_receive(int fd, void *data, size_t size_bytes, int *passed_fd);
/* Who is at the other end, and whether that user is trusted. */
bool weft__door_trusts(const struct doors *doors, int fd, struct ucred *who);

#endif
