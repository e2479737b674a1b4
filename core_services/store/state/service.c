/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lookups in the table of services.
 */
#include "state/service.h"

#include <string.h>

const struct command_handler *weft__command_handler(const Pb__Command *message)
{
	for (const struct state_service *const *service = weft__state_services; *service; service++)
		for (const struct command_handler *handler = (*service)->handlers; handler->apply; handler++)
			if (handler->what == message->what_case)
				return handler;
	return NULL;
}

const struct state_service *weft__service_of_key(struct key key)
{
	const struct state_service *const *service = weft__state_services;

	while (*service && !strchr((*service)->key_spaces, key.data[0]))
		service++;
	return *service;
}
