/* SPDX-License-Identifier: Apache-2.0 */
/* Operations on registry names: registrations, locks, elections and barriers. */
#include "bridge.h"

#include <stdlib.h>
#include <string.h>
#include <weft/barrier.h>
#include <weft/lock.h>

static void reply_instance(void *id, const char *kind, const char *change, const struct weft_instance *i)
{
	reply(id, kind, "ssusssuuu", change, i->name, i->token, i->endpoint, i->capabilities, i->member,
	      (uint64_t)i->conditions, (uint64_t)i->weight, (uint64_t)i->load);
}

void reply_registered(int status, const struct weft_instance *instance, void *id)
{
	if (status == 0 && instance)
		reply_instance(id, "row", "", instance);
	reply_status(status, id);
}

static void on_unique_event(enum weft_registration_event event, const struct weft_instance *instance, void *id)
{
	(void)instance;
	if (event == WEFT_REGISTRATION_LOST)
		reply_status(weft_set_error(WEFT_EEXPIRED, "the name was lost with its session"), id);
}

static void on_watched_event(enum weft_registration_event event, const struct weft_instance *instance, void *id)
{
	if (event != WEFT_REGISTRATION_LOST && instance)
		reply_instance(id, "event", "changed", instance);
}

static int unregister(void *name, const struct port_request *r)
{
	int rc = weft_registry_unregister_async(bridge_control, name, r->deadline_ns, reply_registered, r->id);

	free(name);
	return rc ?: PENDING;
}

/* name, "unique" | "shared" | "watched" (shared, with an event for each change), endpoint, capabilities, weight */
static int register_name(const struct port_request *r)
{
	struct weft_register_opts opts;
	int rc;

	if (is_term_name(r))
		return register_term_name(r);
	weft_register_opts_init(&opts, sizeof opts);
	opts.unique = strcmp(r->arg[1], "unique") == 0;
	opts.new_instance = true;
	opts.peer = "";
	opts.endpoint = r->arg[2];
	opts.capabilities = r->arg[3];
	opts.weight = (uint32_t)strtoul(r->arg[4], NULL, 10);
	opts.on_event = opts.unique ? on_unique_event : NULL;
	if (strcmp(r->arg[1], "watched") == 0)
		opts.on_event = on_watched_event;
	opts.user = r->id;
	rc = weft_registry_register_async(bridge_control, r->arg[0], &opts, r->deadline_ns, reply_registered, r->id);
	if (rc == 0)
		handle_add(r, allocated(strdup(r->arg[0])), unregister);
	return rc ?: PENDING;
}

static int on_instance(const struct weft_instance *instance, void *id)
{
	reply_instance(id, "row", "", instance);
	return 0;
}

/* Replies with the instances of one name from shared memory. Returns false if it has none, or if weftd must be asked. */
static bool list_from_memory(const struct port_request *r, const struct weft_filter *filter)
{
	uint64_t tokens[WEFT_INSTANCES_MAX];
	struct weft_instance *instances;
	unsigned int count;
	int rc = weft_registry_tokens(bridge_control, r->arg[0], filter, tokens, &count);

	if (rc < 0 || count == 0)
		return false;
	instances = allocated(calloc(count, sizeof *instances));
	for (unsigned int i = 0; rc == 0 && i < count; i++)
		rc = weft_registry_get(bridge_control, r->arg[0], tokens[i], &instances[i]);
	for (unsigned int i = 0; rc == 0 && i < count; i++)
		on_instance(&instances[i], r->id);
	free(instances);
	return rc == 0;
}

/* scope. Each message to a name looks it up, and a round trip to weftd would hold up all other requests. */
static int list_instances(const struct port_request *r)
{
	struct weft_filter filter = {.tolerated = WEFT_ANY_CONDITION};

	if (list_from_memory(r, &filter))
		return 0;
	return weft_registry_list(bridge_control, r->arg[0], &filter, r->deadline_ns, on_instance, r->id, NULL);
}

static void on_registry_event(enum weft_registry_event event, const struct weft_instance *instance, uint64_t revision,
			      void *id)
{
	(void)revision;
	if (event == WEFT_REGISTRY_RESET)
		reply_status(weft_set_error(WEFT_ECOMPACTED, "the watch fell behind the cluster's history"), id);
	else if (event == WEFT_REGISTRY_ADDED || event == WEFT_REGISTRY_CHANGED)
		reply_instance(id, "event", event == WEFT_REGISTRY_ADDED ? "added" : "changed", instance);
	else if (instance)
		reply_instance(id, "event", "removed", instance);
}

static int close_watch(void *object, const struct port_request *r)
{
	struct weft_registry_watch *watch = object;

	(void)r;
	weft_registry_watch_close(&watch);
	return 0;
}

/* scope */
static int watch_instances(const struct port_request *r)
{
	struct weft_registry_watch *watch;
	int rc = weft_registry_watch(bridge_control, r->arg[0], on_registry_event, r->id, &watch);

	if (rc == 0)
		handle_add(r, watch, close_watch);
	return rc;
}

static void on_lock(struct weft_lock *lock, int status, void *id)
{
	if (status == 0)
		reply(id, "row", "u", weft_lock_token(lock));
	reply_status(status, id);
}

static int close_lock(void *object, const struct port_request *r)
{
	struct weft_lock *lock = object;

	weft_lock_close(&lock);
	return weft_control_sync_async(bridge_control, r->deadline_ns, reply_status, r->id) ?: PENDING;
}

/* name, "lock" | "try" | "elect", endpoint, permits, doubt time in milliseconds */
static int acquire(const struct port_request *r)
{
	struct weft_lock_opts opts;
	struct weft_lock *lock;
	int rc;

	weft_lock_opts_init(&opts, sizeof opts);
	opts.no_wait = strcmp(r->arg[1], "try") == 0;
	opts.endpoint = r->arg[2];
	opts.permits = (unsigned int)strtoul(r->arg[3], NULL, 10);
	opts.doubt_ns = strtoull(r->arg[4], NULL, 10) * 1000000;
	opts.on_lost = on_lock;
	opts.user = r->id;
	if (strcmp(r->arg[1], "elect") == 0)
		rc = weft_election_campaign_async(bridge_control, r->arg[0], &opts, r->deadline_ns, on_lock, &lock);
	else
		rc = weft_lock_acquire_async(bridge_control, r->arg[0], &opts, r->deadline_ns, on_lock, &lock);
	if (rc == 0)
		handle_add(r, lock, close_lock);
	return rc ?: PENDING;
}

/* name */
static int find_leader(const struct port_request *r)
{
	struct weft_instance leader;

	return weft_election_leader(bridge_control, r->arg[0], &leader) ?: on_instance(&leader, r->id);
}

/* name, count */
static int wait_at_barrier(const struct port_request *r)
{
	uint64_t round;
	int rc = weft_barrier_wait(bridge_control, r->arg[0], (unsigned int)strtoul(r->arg[1], NULL, 10),
				   r->deadline_ns, &round);

	if (rc == 0)
		reply(r->id, "row", "u", round);
	return rc;
}

static int sync_member(const struct port_request *r)
{
	return weft_control_sync_async(bridge_control, r->deadline_ns, reply_status, r->id) ?: PENDING;
}

const struct port_operation registry_operations[] = {
	{"register", "sssss", register_name},
	{"instances", "s", list_instances},
	{"watch_instances", "s", watch_instances},
	{"acquire", "sssss", acquire},
	{"leader", "s", find_leader},
	{"barrier", "ss", wait_at_barrier},
	{"sync", "", sync_member},
	{0},
};
