/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application credentials for guests that join the shared network. They go over the Unix socket, since a channel would leave them
 * in shared memory.
 */
#include "runner/front/front_private.h"

#include <stdlib.h>
#include <weft/hash.h>

/* A send that fails is repeated at the next check. */
static void send_to_guests(struct front *front, const void *credentials, size_t len_bytes)
{
	uint64_t hash = weft_hash_bytes(credentials, len_bytes);

	WEFT_LIST_FOR_EACH(at, &front->guests) {
		struct guest *guest = WEFT_CONTAINER_OF(at, struct guest, link);

		if (guest->wants_credentials && guest->credentials_hash != hash &&
		    send(guest->door.fd, credentials, len_bytes, MSG_DONTWAIT | MSG_NOSIGNAL) > 0)
			guest->credentials_hash = hash;
	}
}

static void distribute(struct front *front)
{
	uint8_t *credentials = malloc(DOOR_CREDENTIALS_MAX_BYTES);
	size_t len_bytes;
	int rc = credentials ? weft_node_export_credentials(front->node, credentials, DOOR_CREDENTIALS_MAX_BYTES,
							    &len_bytes)
			     : weft_set_error(WEFT_ENOMEM, "no memory for credentials");

	if (rc == 0) {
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

	if (!front->has_credentials)
		return;
	WEFT_LIST_FOR_EACH(at, &front->guests)
		is_wanted |= WEFT_CONTAINER_OF(at, struct guest, link)->wants_credentials;
	if (is_wanted)
		distribute(front);
}
