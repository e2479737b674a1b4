/* SPDX-License-Identifier: Apache-2.0 */
/* Accepts TLS connections, limits and logs failed attempts, and passes each request on. No client can make it wait. */
#ifndef WEFT_ENROLLMENT_LISTENER_H
#define WEFT_ENROLLMENT_LISTENER_H

#include "enrollment/connection.h"
#include "enrollment/token.h"

#include <poll.h>

#define LISTENER_CONNECTIONS 64
#define LISTENER_FDS (1 + LISTENER_CONNECTIONS)

struct enrollment_request {
	const json_t *message;
	union ip_address peer;
	X509 *certificate; /* from the CA, but perhaps expired or revoked; or NULL */
	json_t *reply;     /* an object for the handler to fill */
};

/* The client gets the error and its message. -WEFT_EACCES, -ENROLLMENT_EREMOVED and -WEFT_EPROTO count as failed attempts. */
typedef int listener_handler_fn(const struct enrollment_request *request, void *user);

struct enrollment_listener;

/* Needs the CA's key in tls_dir, but does not keep it. */
int listener_open(const union ip_address *address, const char *tls_dir, listener_handler_fn *handle, void *user,
		  struct enrollment_listener **out);
void listener_close(struct enrollment_listener **listener);
/* Fills in what to poll. Returns when to call listener_serve at the latest, or WEFT_NEVER. */
uint64_t listener_prepare(const struct enrollment_listener *listener, struct pollfd fds[LISTENER_FDS]);
void listener_serve(struct enrollment_listener *listener, const struct pollfd fds[LISTENER_FDS]);

#endif
