/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A log is mostly single puts, and protobuf-c takes longer to unpack one than the store takes to apply it. This reads such a
 * command, as protobuf-c packs it, to the same message that protobuf-c would make, and leaves all else to it.
 */
#ifndef WEFT_STATE_PLAIN_PUT_H
#define WEFT_STATE_PLAIN_PUT_H

#include "view/key.h"
#include "wire/command.pb-c.h"

struct plain_put {
	Pb__Command command;
	Pb__Transaction transaction;
	Pb__Operation operation, *operations[1];
	char names[KEY_MAX_BYTES];
};

/* Only the key that it would write if its names are valid, in room of KEY_MAX_BYTES. false: it is something else. */
bool weft__plain_put_key(const uint8_t *data, size_t len_bytes, char *room, struct key *out);
/* Keeps data and room. NULL: it is something else. */
const Pb__Command *weft__plain_put_unpack(const uint8_t *data, size_t len_bytes, struct plain_put *room);

#endif
