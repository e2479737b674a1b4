/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a replicated service adds to the state machine: commands, and rules for its keys. The state machine knows the services
 * only through this table.
 */
#ifndef WEFT_STATE_SERVICE_H
#define WEFT_STATE_SERVICE_H

#include "state/command.h"

enum command_origin {
	COMMAND_FROM_ANY,     /* a client, with or without a session, or a member */
	COMMAND_FROM_SESSION, /* needs a session */
	COMMAND_FROM_MEMBER,  /* refused from clients, and has no session */
};

struct command_handler {
	Pb__Command__WhatCase what;
	enum command_origin origin;
	int (*apply)(struct state_command *command, const Pb__Command *message); /* see struct state_command */
};

struct state_service {
	const struct command_handler *handlers; /* up to one whose apply is NULL */
	const char *key_spaces;                 /* the first bytes of its keys, as a string */
	/* Whether its commands could have written this value, which a snapshot holds. NULL: any value is accepted. */
	bool (*is_sound)(struct key key, const void *data, size_t len_bytes);
	/* Deletes a key of command->session, which is ending. -WEFT_ENOMEM. NULL: the key is simply deleted. */
	int (*release)(struct state_command *command, const struct version *owned);
};

/* Sessions, leases, limits and compaction. */
extern const struct state_service weft__builtin_service;
/* All services, up to a NULL. Defined in dispatch/table.c. */
extern const struct state_service *const weft__state_services[];

/* NULL: no service has this command. */
const struct command_handler *weft__command_handler(const Pb__Command *message);
/* The service that owns a valid key, or NULL. Each live key has one. */
const struct state_service *weft__service_of_key(struct key key);

#endif
