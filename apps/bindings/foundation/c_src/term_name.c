/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Global names that are lists or structs. Several such terms can have the same text, and all releases look a name up by its text.
 * So the owner takes a unique name made from the term's digest as a lock, and then registers the text as a shared name. That
 * admits the other terms, but excludes whoever registers the text as a unique name, as BEAMs before 0.5.0 do.
 */
#include "bridge.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/registry.h>

#define DIGEST_CAPABILITY "foundation.term=" /* as in Foundation.Cluster.Instance */
#define LOCK_PREFIX "foundation.processes/lock-"

struct term_name {
	void *id;
	bool is_ended;           /* it has failed, was lost or is closed, and its names are being unregistered */
	unsigned int references; /* the handle, and each call in progress */
	uint64_t deadline_ns;
	uint32_t weight;
	char *text, *lock, *endpoint, *capabilities;
};

static void release(struct term_name *name)
{
	if (--name->references)
		return;
	free(name->text);
	free(name->lock);
	free(name->endpoint);
	free(name->capabilities);
	free(name);
}

/* Neither name may outlast the other, and the library would register a lost shared name again. */
static void fail(struct term_name *name, int status)
{
	if (name->is_ended)
		return;
	name->is_ended = true;
	reply_status(status, name->id);
	(void)weft_registry_unregister_async(bridge_control, name->text, WEFT_NEVER, NULL, NULL);
	(void)weft_registry_unregister_async(bridge_control, name->lock, WEFT_NEVER, NULL, NULL);
}

static void on_event(enum weft_registration_event event, const struct weft_instance *instance, void *name)
{
	(void)instance;
	if (event == WEFT_REGISTRATION_LOST)
		fail(name, weft_set_error(WEFT_EEXPIRED, "the name was lost with its session"));
}

static void take(struct term_name *name, bool is_lock, weft_registry_done_fn *done)
{
	struct weft_register_opts opts;
	int rc;

	weft_register_opts_init(&opts, sizeof opts);
	opts.unique = is_lock;
	opts.new_instance = true;
	opts.peer = "";
	opts.endpoint = name->endpoint;
	opts.capabilities = name->capabilities;
	opts.weight = name->weight;
	opts.on_event = on_event;
	opts.user = name;
	rc = weft_registry_register_async(bridge_control, is_lock ? name->lock : name->text, &opts, name->deadline_ns,
					  done, name);
	if (rc == 0)
		name->references++;
	else
		fail(name, rc);
}

static void on_registered(int status, const struct weft_instance *instance, void *user)
{
	struct term_name *name = user;

	if (status < 0)
		fail(name, status);
	else if (!name->is_ended)
		reply_registered(0, instance, name->id);
	release(name);
}

static void on_locked(int status, const struct weft_instance *instance, void *user)
{
	struct term_name *name = user;

	(void)instance;
	if (status == -WEFT_EEXIST) /* the caller tells this from a conflict on the text */
		fail(name, weft_set_error(WEFT_ECONFLICT, "another process has the name %s", name->text));
	else if (status < 0)
		fail(name, status);
	else if (!name->is_ended)
		take(name, false, on_registered);
	release(name);
}

/* A close waits for two calls. */
struct closing {
	void *id;
	int status;
	unsigned int calls;
};

static void on_unregistered(int status, const struct weft_instance *instance, void *user)
{
	struct closing *closing = user;

	(void)instance;
	closing->status = closing->status ?: status;
	if (--closing->calls)
		return;
	reply_status(closing->status, closing->id);
	free(closing);
}

static int close_name(void *object, const struct port_request *r)
{
	struct term_name *name = object;
	struct closing *closing = allocated(calloc(1, sizeof *closing));
	const char *names[] = {name->text, name->lock};
	int rc = 0;

	name->is_ended = true;
	closing->id = r->id;
	for (size_t i = 0; i < 2; i++) {
		rc = weft_registry_unregister_async(bridge_control, names[i], r->deadline_ns, on_unregistered, closing);
		closing->calls += rc == 0;
		closing->status = closing->status ?: rc;
	}
	release(name);
	if (closing->calls)
		return PENDING;
	free(closing);
	return rc;
}

bool is_term_name(const struct port_request *r)
{
	return strcmp(r->arg[1], "unique") == 0 &&
	       strncmp(r->arg[3], DIGEST_CAPABILITY, strlen(DIGEST_CAPABILITY)) == 0;
}

int register_term_name(const struct port_request *r)
{
	struct term_name *name = allocated(malloc(sizeof *name));

	*name = (struct term_name){.id = r->id,
				   .references = 1,
				   .deadline_ns = r->deadline_ns,
				   .weight = (uint32_t)strtoul(r->arg[4], NULL, 10),
				   .text = allocated(strdup(r->arg[0])),
				   .endpoint = allocated(strdup(r->arg[2])),
				   .capabilities = allocated(strdup(r->arg[3]))};
	if (asprintf(&name->lock, LOCK_PREFIX "%s", r->arg[3] + strlen(DIGEST_CAPABILITY)) < 0)
		allocated(NULL);
	handle_add(r, name, close_name);
	take(name, true, on_locked);
	return PENDING;
}
