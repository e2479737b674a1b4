/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls of weft/registry.h that change something.
 */
#include "client/host.h"
#include "client/registration.h"
#include "registry/record.h"

#include <stdio.h>
#include <unistd.h>
#include <weft/opts.h>

#define MILLISECOND_NS UINT64_C(1000000)
#define SECOND_NS UINT64_C(1000000000)
#define LOAD_INTERVAL_MIN_NS (10 * MILLISECOND_NS)
#define ADDRESSES_MAX 4 /* that a node keeps of a peer */

_Static_assert(sizeof(((struct instance_header *)0)->node_id) * 8 == WEFT_NODE_ID_BITS, "a record holds a node's id");

void weft_register_opts_init(struct weft_register_opts *opts, size_t size)
{
	const struct weft_register_opts defaults = {
		.weight = 100,
		.load_interval_ns = SECOND_NS,
		.probe_interval_ns = SECOND_NS,
		.probe_timeout_ns = SECOND_NS,
		.probe_failures = 3,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static uint32_t milliseconds(uint64_t span_ns)
{
	return span_ns / MILLISECOND_NS < UINT32_MAX ? (uint32_t)(span_ns / MILLISECOND_NS) : UINT32_MAX;
}

static bool copy_text(const char *what, const char *text, char *to, size_t size_bytes)
{
	if ((size_t)snprintf(to, size_bytes, "%s", text ? text : "") < size_bytes)
		return true;
	weft_set_error(WEFT_EINVAL, "%s: \"%.40s...\" is longer than %zu bytes", what, to, size_bytes - 1);
	return false;
}

static bool is_on_node(const char *peer, const struct weft_node *node)
{
	size_t len_bytes = strcspn(peer, "/");

	return strlen(weft_node_name(node)) == len_bytes && strncmp(peer, weft_node_name(node), len_bytes) == 0;
}

static void list_addresses(const struct weft_node *node, struct weft_instance *wish)
{
	char address[sizeof wish->addresses], *end = wish->addresses;

	for (unsigned int i = 0; i < ADDRESSES_MAX && weft_node_address(node, i, address, sizeof address) == 0; i++)
		if (strlen(wish->addresses) + 1 + strlen(address) < sizeof wish->addresses)
			end = stpcpy(stpcpy(end, *wish->addresses ? "+" : ""), address);
}

static bool asks_for_shared(const struct weft_register_opts *opts)
{
	return opts->addresses && strcmp(opts->addresses, SHARED_ADDRESS) == 0;
}

static int read_wish(const struct weft_node *node, const struct weft_register_opts *opts, struct weft_instance *wish)
{
	if (opts->load_interval_ns < LOAD_INTERVAL_MIN_NS || opts->load_interval_ns > INT64_MAX)
		return weft_set_error(WEFT_EINVAL, "load_interval_ns is a span of at least 10 ms");
	*wish = (struct weft_instance){
		.machine = weft__host_machine(),
		.pid_space = weft__host_pid_space(),
		.pid = (uint32_t)getpid(),
		.weight = opts->weight,
		.load_max = opts->load_max,
		.probe_interval_ms = milliseconds(opts->probe_interval_ns),
		.probe_timeout_ms = milliseconds(opts->probe_timeout_ns),
		.probe_failures = opts->probe_failures,
		.unique = opts->unique,
	};
	if (!copy_text("peer", opts->peer ? opts->peer : weft_node_name(node), wish->peer, sizeof wish->peer) ||
	    !copy_text("addresses", opts->addresses, wish->addresses, sizeof wish->addresses) ||
	    !copy_text("endpoint", opts->endpoint, wish->endpoint, sizeof wish->endpoint) ||
	    !copy_text("capabilities", opts->capabilities, wish->capabilities, sizeof wish->capabilities) ||
	    !copy_text("tags", opts->tags, wish->tags, sizeof wish->tags) ||
	    !copy_text("probe", opts->probe, wish->probe, WEFT_NAME_MAX + 1))
		return -WEFT_EINVAL;
	if (asks_for_shared(opts))
		*wish->addresses = 0;
	if ((!opts->addresses || asks_for_shared(opts)) && is_on_node(wish->peer, node))
		list_addresses(node, wish);
	return weft__instance_check(wish);
}

static void want(struct registration *registration, const struct weft_register_opts *opts, struct weft_instance *wish)
{
	const struct weft_node *node = weft_control_node(registration->control);
	bool is_own = is_on_node(wish->peer, node);

	registration->node_id = is_own ? weft_node_id(node) : 0;
	registration->has_shared_address = opts->addresses ? asks_for_shared(opts) : is_own;
	if (is_own || registration->has_shared_address)
		weft__network_want(registration->control);
	if (registration->wanted) {
		wish->load = registration->wish.load;
		wish->conditions = registration->wish.conditions;
	}
	registration->wish = *wish;
	registration->wanted = registration->outdated = true;
	registration->must_replace |= opts->new_instance;
	registration->standby = opts->standby;
	registration->load_interval_ns = opts->load_interval_ns;
	registration->on_event = opts->on_event;
	registration->user = opts->user;
}

int weft_registry_register_async(struct weft_control *control, const char *name, const struct weft_register_opts *given,
				 uint64_t deadline_ns, weft_registry_done_fn *done, void *user)
{
	struct weft_register_opts full, *opts = &full;
	struct registration *registration;
	struct weft_instance wish = {0};
	struct name parsed;
	int rc = weft__name_parse(&parsed, name);

	if (rc == 0)
		rc = WEFT_OPTS_TAKE(weft_register_opts, &full, given);
	if (rc == 0)
		rc = weft__control_check(control);
	if (rc == 0)
		rc = read_wish(weft_control_node(control), opts, &wish);
	if (rc < 0)
		return rc;
	registration = weft__registration_find(control, &parsed);
	if (registration && registration->wanted && opts->new_instance)
		return weft_set_error(WEFT_EEXIST, "this connection has already registered %s", name_text(&parsed));
	if (registration && registration->established && registration->wish.unique != wish.unique)
		return weft_set_error(WEFT_EINVAL, "%s cannot change between shared and unique: unregister it first",
				      name);
	rc = weft__registration_call(control, &parsed, deadline_ns, done, user, &registration);
	if (rc == 0)
		want(registration, opts, &wish);
	return rc;
}

int weft_registry_unregister_async(struct weft_control *control, const char *name, uint64_t deadline_ns,
				   weft_registry_done_fn *done, void *user)
{
	struct registration *registration;
	struct name parsed;
	int rc = weft__name_parse(&parsed, name);

	if (rc == 0)
		rc = weft__registration_call(control, &parsed, deadline_ns, done, user, &registration);
	if (rc == 0) {
		registration->wanted = registration->established = false;
		registration->on_event = NULL;
	}
	return rc;
}

struct registry_outcome {
	struct client_wait wait;
	struct weft_instance *instance;
};

static void on_done(int status, const struct weft_instance *instance, void *user)
{
	struct registry_outcome *outcome = user;

	if (instance && outcome->instance)
		*outcome->instance = *instance;
	weft__client_wait_end(status, &outcome->wait);
}

int weft_registry_register(struct weft_control *control, const char *name, const struct weft_register_opts *opts,
			   uint64_t deadline_ns, struct weft_instance *out)
{
	struct registry_outcome outcome = {.instance = out};
	int rc = weft__client_wait_begin(control, &outcome.wait);

	if (rc == 0)
		rc = weft_registry_register_async(control, name, opts, deadline_ns, on_done, &outcome);
	return rc < 0 ? rc : weft__client_wait(control, &outcome.wait);
}

int weft_registry_unregister(struct weft_control *control, const char *name, uint64_t deadline_ns)
{
	struct registry_outcome outcome = {0};
	int rc = weft__client_wait_begin(control, &outcome.wait);

	if (rc == 0)
		rc = weft_registry_unregister_async(control, name, deadline_ns, on_done, &outcome);
	return rc < 0 ? rc : weft__client_wait(control, &outcome.wait);
}

int weft_registry_report_load(struct weft_control *control, const char *name, uint32_t load)
{
	struct registration *registration;
	struct name parsed;
	int rc = weft__control_check(control);

	if (rc == 0)
		rc = weft__name_parse(&parsed, name);
	if (rc < 0)
		return rc;
	registration = weft__registration_find(control, &parsed);
	if (!registration || !registration->wanted)
		return weft_set_error(WEFT_ENOENT, "this connection has not registered %s", name_text(&parsed));
	if (load != registration->wish.load && !weft_timer_is_set(&registration->step))
		registration_kick(registration);
	registration->wish.load = load;
	return 0;
}

static void on_drained(int status, const Pb__Result *result, const struct client_then *then)
{
	(void)result;
	if (then->callback)
		((weft_control_done_fn *)then->callback)(status, then->user);
}

int weft_registry_drain_async(struct weft_control *control, const char *name, uint64_t token, bool draining,
			      uint64_t deadline_ns, weft_control_done_fn *done, void *user)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct name parsed;
	int rc = weft__name_parse(&parsed, name);

	if (rc < 0)
		return rc;
	message.what = PB__REGISTRY_COMMAND__WHAT__DRAIN;
	message.name = (char *)name_text(&parsed);
	message.token = token;
	message.value = draining;
	command.what_case = PB__COMMAND__WHAT_REGISTRY;
	command.registry = &message;
	return weft__client_command(control, &command, deadline_ns,
				    (struct client_then){on_drained, (void (*)(void))done, user});
}

int weft_registry_drain(struct weft_control *control, const char *name, uint64_t token, bool draining,
			uint64_t deadline_ns)
{
	struct client_wait wait;
	int rc = weft__client_wait_begin(control, &wait);

	if (rc == 0)
		rc = weft_registry_drain_async(control, name, token, draining, deadline_ns, weft__client_wait_end,
					       &wait);
	return rc < 0 ? rc : weft__client_wait(control, &wait);
}
