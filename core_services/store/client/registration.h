/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a process wants of one name, and the commands that make the cluster agree: one at a time and without a deadline, so that
 * their order and outcome are always known. Deadlines are only the callers'.
 */
#ifndef WEFT_CLIENT_REGISTRATION_H
#define WEFT_CLIENT_REGISTRATION_H

#include "client/control_private.h"
#include "registry/name.h"

#include <weft/registry.h>

struct registration_call {
	struct weft_list link;
	struct weft_timer deadline;
	struct registration *registration;
	weft_registry_done_fn *done;
	void *user;
};

struct registration {
	struct weft_control *control;
	struct weft_worker *worker;
	struct weft_list link;
	struct name name;

	bool wanted;
	bool standby;
	struct weft_instance wish;
	uint64_t node_id;        /* of the wish's peer; 0: that is another node than the connection's */
	bool has_shared_address; /* the wish gets the address of the shared network, once the node has joined it */
	uint64_t load_interval_ns;
	weft_registration_fn *on_event;
	void *user;
	struct weft_list calls;         /* that have not ended */
	struct registration_call *call; /* the one of them that is not cancelled, or NULL */

	struct weft_instance held; /* as the cluster has it; token 0: it has none */
	bool established;          /* the process has been told that it is registered */
	bool outdated;             /* the wish is yet to be sent */
	bool must_replace;         /* what is held is to be unregistered before that */
	bool busy;                 /* a command is under way */
	bool doubted;              /* a rival has had its moment to be found dead */
	char refusal[400];         /* why it is not registered yet */
	uint32_t reported;         /* the load that was sent last */
	uint64_t next_command_ns, next_report_ns;
	struct client_watch *watch; /* of its own record, or of its rival's */
	struct weft_timer step;
};

/* NULL: there is none. */
struct registration *weft__registration_find(struct weft_control *control, const struct name *name);
/*
 * Begins a call, which cancels the one before; the caller then says what is wanted. Makes the registration if need be, which ends by
 * itself once it is neither wanted nor held. -WEFT_ENOMEM, -WEFT_ENOSPC.
 */
int weft__registration_call(struct weft_control *control, const struct name *name, uint64_t deadline_ns,
			    weft_registry_done_fn *done, void *user, struct registration **out);
/* Ends the call, if there is one. A first registration that fails is no longer wanted. */
void weft__registration_answer(struct registration *registration, int status, const struct weft_instance *instance);
void weft__registration_free(struct registration *registration);

/* registration_step.c */
weft_timer_fn weft__registration_step;
void weft__registration_lose(struct registration *registration);

/* All is done from a timer, so that callbacks may ask for anything. */
static inline void registration_kick(struct registration *registration)
{
	weft_timer_set(registration->worker, &registration->step, registration->next_command_ns);
}

#endif
