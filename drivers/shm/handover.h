/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hands a UDP socket to the peer of a path, over the control socket. A peer that does not await one takes it for a protocol
 * violation, so the layer above has to ask for it in a frame of its own.
 */
#ifndef SHM_HANDOVER_H
#define SHM_HANDOVER_H

#include <weft/driver.h>

/* Gives a socket, or returns an error. Either is sent with the note. Thread: runner. */
typedef int shm_make_socket_fn(void *device_user, const struct weft_peer_identity *peer, struct weft_hello *note);
/* Takes fd, unless that is a negative error. Thread: the port's worker. */
typedef void shm_take_socket_fn(void *port_user, int fd, const struct weft_hello *note);

/* Has the runner make and send a socket. A path sends at most one. Thread: the port's worker. */
void shm_handover_send(struct weft_path *path, shm_make_socket_fn *make);
/* Accepts one answer from the peer, unless the path ends first. Thread: the port's worker. */
void shm_handover_await(struct weft_path *path, shm_take_socket_fn *take);

/* ---- within the driver ---- */

struct shm_path;
struct shm_wire;

struct shm_handover {
	struct weft_work_item send; /* the runner's */
	_Atomic(shm_make_socket_fn *) make;
	bool is_sent; /* the runner's */
	_Atomic bool is_awaited;
	shm_take_socket_fn *take; /* the worker's */
	int fd; /* what has arrived, with its note in the path's hello; the notification hands both to the worker */
};

void shm_handover_init(struct shm_path *path);
/* Handles SHM_SOCKET; borrows the descriptors. -WEFT_EPROTO. Thread: runner. */
int shm_handover_receive(struct shm_path *path, const struct shm_wire *wire, const int *fds, unsigned int fd_count);
/* Thread: the port's worker. */
void shm_handover_deliver(struct shm_path *path);

#endif
