/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registrations of a connection, and the calls that wait for them.
 */
#include "client/registration.h"

#include <stdlib.h>

static void end_call(struct registration_call *call, int status, const struct weft_instance *instance)
{
	struct registration *registration = call->registration;

	if (registration->call == call)
		registration->call = NULL;
	weft_timer_cancel(registration->worker, &call->deadline);
	weft_list_remove(&call->link);
	registration_kick(registration);
	if (call->done)
		call->done(status, instance, call->user);
	free(call);
}

void weft__registration_answer(struct registration *registration, int status, const struct weft_instance *instance)
{
	if (status < 0 && !registration->established) {
		registration->wanted = false;
		registration->next_command_ns = 0;
	}
	if (registration->call)
		end_call(registration->call, status, instance);
}

static void on_deadline(struct weft_timer *timer, void *user)
{
	struct registration_call *call = user;
	struct registration *registration = call->registration;
	const char *name = name_text(&registration->name);

	(void)timer;
	if (call != registration->call) {
		end_call(call, weft_set_error(WEFT_ECANCELED, "a later call for %s has taken this one's place", name),
			 NULL);
		return;
	}
	if (*registration->refusal)
		weft_set_error(WEFT_ETIMEDOUT, "the time is up, and %s", registration->refusal);
	else
		weft_set_error(WEFT_ETIMEDOUT, "no majority has agreed to the change of %s in time: see `weft status`",
			       name);
	weft__registration_answer(registration, -WEFT_ETIMEDOUT, NULL);
}

void weft__registration_free(struct registration *registration)
{
	weft_list_remove(&registration->link);
	registration->control->registration_count--;
	weft_timer_cancel(registration->worker, &registration->step);
	weft__client_watch_close(&registration->watch);
	free(registration);
}

/* Callbacks may add to them, but none is freed before its next step. */
void weft__registrations_lose(struct weft_control *control)
{
	WEFT_LIST_FOR_EACH(at, &control->registrations)
		weft__registration_lose(WEFT_CONTAINER_OF(at, struct registration, link));
}

void weft__registrations_network_changed(struct weft_control *control)
{
	WEFT_LIST_FOR_EACH(at, &control->registrations) {
		struct registration *registration = WEFT_CONTAINER_OF(at, struct registration, link);

		registration->outdated |= registration->has_shared_address && control->network.is_joined;
		registration_kick(registration);
	}
}

void weft__registrations_close(struct weft_control *control)
{
	WEFT_LIST_FOR_EACH(each, &control->registrations) {
		struct registration *registration = WEFT_CONTAINER_OF(each, struct registration, link);

		WEFT_LIST_FOR_EACH(at, &registration->calls)
			end_call(WEFT_CONTAINER_OF(at, struct registration_call, link),
				 weft__control_explain(control, -WEFT_ECLOSED), NULL);
		weft__registration_free(registration);
	}
}

struct registration *weft__registration_find(struct weft_control *control, const struct name *name)
{
	WEFT_LIST_FOR_EACH(at, &control->registrations) {
		struct registration *registration = WEFT_CONTAINER_OF(at, struct registration, link);

		if (strcmp(name_text(&registration->name), name_text(name)) == 0)
			return registration;
	}
	return NULL;
}

static struct registration *make(struct weft_control *control, const struct name *name)
{
	struct registration *registration = calloc(1, sizeof *registration);

	if (!registration)
		return NULL;
	registration->control = control;
	registration->worker = weft_control_worker(control);
	registration->name = *name;
	weft_list_init(&registration->calls);
	weft_timer_init(&registration->step, weft__registration_step, registration);
	weft_list_push_back(&control->registrations, &registration->link);
	control->registration_count++;
	return registration;
}

static void begin_call(struct registration *registration, struct registration_call *call, uint64_t deadline_ns)
{
	if (registration->call)
		weft_timer_set(registration->worker, &registration->call->deadline, 0);
	registration->call = call;
	weft_list_push_back(&registration->calls, &call->link);
	weft_timer_init(&call->deadline, on_deadline, call);
	if (deadline_ns != WEFT_NEVER)
		weft_timer_set(registration->worker, &call->deadline, deadline_ns);
	registration->doubted = false;
	registration->refusal[0] = 0;
	registration->next_command_ns = 0;
	registration_kick(registration);
}

int weft__registration_call(struct weft_control *control, const struct name *name, uint64_t deadline_ns,
			    weft_registry_done_fn *done, void *user, struct registration **out)
{
	struct registration *registration;
	struct registration_call *call;
	int rc = weft__control_check(control);

	if (rc < 0)
		return rc;
	registration = weft__registration_find(control, name);
	if (!registration && control->registration_count >= WEFT_REGISTRATIONS_MAX)
		return weft_set_error(WEFT_ENOSPC, "a connection has at most %u names: open another for %s",
				      WEFT_REGISTRATIONS_MAX, name_text(name));
	call = malloc(sizeof *call);
	if (call && !registration)
		registration = make(control, name);
	if (!call || !registration) {
		free(call);
		return weft_set_error(WEFT_ENOMEM, "no memory for the registration of %s", name_text(name));
	}
	*call = (struct registration_call){.registration = registration, .done = done, .user = user};
	begin_call(registration, call, deadline_ns);
	*out = registration;
	return 0;
}
