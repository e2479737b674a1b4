/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application credentials for guests that join the shared network. They go over the Unix socket, since a channel would leave them
 * in shared memory.
 */
#include "runner/front/front_private.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>
#include <weft/hash.h>

#define CHECK_NS (500 * FRONT_MS)

/* Sealed, because all guests get the same file. -1 if that fails. */
static int create_file(const void *credentials, size_t len_bytes)
{
	int fd = memfd_create("weft-credentials", MFD_CLOEXEC | MFD_ALLOW_SEALING);

	if (fd < 0 || (write(fd, credentials, len_bytes) == (ssize_t)len_bytes &&
		       fcntl(fd, F_ADD_SEALS, F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK) == 0))
		return fd;
	close(fd);
	return -1;
}

static void send_once(struct guest *guest, const void *credentials, size_t len_bytes, uint64_t hash, int *file)
{
	bool is_sent;

	if (!guest->wants_credentials || guest->credentials_hash == hash)
		return;
	if (len_bytes <= DOOR_CREDENTIALS_MAX_BYTES) {
		is_sent = weft__door_send(guest->door.fd, credentials, len_bytes, -1);
	} else {
		*file = *file < 0 ? create_file(credentials, len_bytes) : *file;
		is_sent = *file >= 0 && weft__door_send(guest->door.fd, "", 1, *file);
	}
	if (is_sent) /* else the next check tries again */
		guest->credentials_hash = hash;
}

static void send_to_guests(struct front *front, const void *credentials, size_t len_bytes)
{
	uint64_t hash = weft_hash_bytes(credentials, len_bytes);
	int file = -1;

	WEFT_LIST_FOR_EACH(at, &front->guests) {
		struct guest *guest = WEFT_CONTAINER_OF(at, struct guest, link);

		if (weft__replica_is_removed(front->replica) || !weft__guest_may(guest, FRAME_CREDENTIALS))
			send_once(guest, DOOR_CREDENTIALS_WITHDRAWN, 1, 1, &file);
		else
			send_once(guest, credentials, len_bytes, hash, &file);
	}
	if (file >= 0)
		close(file);
}

static void distribute(struct front *front)
{
	uint8_t *credentials = NULL;
	size_t len_bytes = 0;
	int rc = weft_node_export_credentials(front->node, NULL, 0, &len_bytes);

	while (rc == -WEFT_ERANGE) {
		free(credentials);
		credentials = malloc(len_bytes);
		rc = credentials ? weft_node_export_credentials(front->node, credentials, len_bytes, &len_bytes)
				 : weft_set_error(WEFT_ENOMEM, "no memory for credentials");
	}
	if (rc == 0 && credentials) {
		send_to_guests(front, credentials, len_bytes);
		explicit_bzero(credentials, len_bytes);
	} else {
		weft__front_complain(front, &(struct ucred){0}, weft_last_error());
		send_to_guests(front, "", 1); /* which they cannot import, so that they don't wait */
	}
	free(credentials);
}

void weft__credentials_open(struct front *front)
{
	size_t len_bytes;

	front->has_credentials = weft_node_export_credentials(front->node, NULL, 0, &len_bytes) != -WEFT_ENOENT;
}

int weft__guest_want_credentials(struct guest *guest)
{
	if (guest->wants_credentials || !guest->front->has_credentials)
		return -WEFT_EPROTO;
	guest->wants_credentials = true;
	distribute(guest->front);
	return 0;
}

void weft__credentials_check(struct front *front)
{
	bool is_wanted = false;

	if (!front->has_credentials || weft_worker_now(front->worker) < front->credentials_due_ns)
		return;
	front->credentials_due_ns = weft_worker_now(front->worker) + CHECK_NS;
	WEFT_LIST_FOR_EACH(at, &front->guests)
		is_wanted |= WEFT_CONTAINER_OF(at, struct guest, link)->wants_credentials;
	if (is_wanted)
		distribute(front);
}
