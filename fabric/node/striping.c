/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Subflows run only on workers whose threads the node owns, because a program need not poll the others. weftd names attached
 * workers instead, which it polls.
 */
#include "node/striping.h"

#include "channel/endpoint.h"
#include "channel/sender.h"
#include "context/upcalls.h"
#include "link/link.h"
#include "node/node_private.h"
#include "path/path.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/parse.h>
#include <weft_internal/stripe_workers.h>

struct subflow_connect {
	struct weft_work_item work;
	struct weft__context *context;
	struct weft__address address;
	char peer[WEFT_NAME_MAX + 1];
	struct weft_hello hello;
};

static struct weft_node *node_of(void *port_user)
{
	return weft__node_of(((struct weft__context *)port_user)->node);
}

static struct weft__context *subflow_context(const struct weft__context *primary, unsigned int index)
{
	const struct weft_node *node = weft__node_of(primary->node);

	for (unsigned int i = 0; i < node->striped_count; i++)
		if (node->striped[i] == primary)
			return node->striped[(i + index) % node->striped_count];
	return node->core.contexts[node->own_count ? (primary->index + index) % node->context_count : index];
}

/* ---- hellos ---- */

#define SUBFLOW_TARGET "subflow"

/* A link that resumes has WEFT__MAY_MOVE too. */
bool weft__is_subflow_hello(const struct weft__hello *hello)
{
	return hello->flags == WEFT__RESUMES && strcmp(hello->target, SUBFLOW_TARGET) == 0;
}

static struct weft__subflow_id id_of(const struct weft__hello *hello)
{
	return (struct weft__subflow_id){.token = hello->token, .index = hello->to_index, .width = hello->from_index};
}

static void write_hello(const struct weft_node *node, struct weft__subflow_id id, struct weft_hello *out)
{
	struct weft__hello hello = {.target = SUBFLOW_TARGET,
				    .role = (uint8_t)node->core.opts.role,
				    .flags = WEFT__RESUMES,
				    .from_index = id.width,
				    .to_index = id.index,
				    .token = id.token};

	memcpy(hello.node, node->core.name, sizeof hello.node);
	weft__hello_encode(&hello, out);
}

/* ---- connecting ---- */

/* A failure needs no answer: the primary path stops waiting, and logs it. */
static void run_connect(struct weft_work_item *work, unsigned int events)
{
	struct subflow_connect *connect = WEFT_CONTAINER_OF(work, struct subflow_connect, work);
	struct weft_node *node = node_of(connect->context);
	char to[WEFT_HOST_PORT_MAX + WEFT_NAME_MAX + 2];
	struct weft_port *port = NULL;

	(void)events;
	if (weft__address_resolve(&node->core, &(struct weft__ip_choice){0}, &connect->address) == 0)
		port = connect->context->ports[connect->address.rail];
	snprintf(to, sizeof to, "%s/%s", connect->address.text, connect->peer);
	if (port)
		(void)port->driver->connect(port, to, &connect->hello, &node->striping);
	free(connect);
}

/* One of the peer's addresses that follow the one in use, if stripe_addresses allows that. */
static bool choose_other_address(const struct weft__link *link, unsigned int index, struct weft__address *out)
{
	const struct weft__node_core *node = link->context->node;
	unsigned int step = index % node->opts.stripe_addresses;

	return step && link->connect.candidate + step <= node->opts.stripe_addresses &&
	       weft__link_address(link, link->connect.candidate + step, out) && node->rails[out->rail].datagrams;
}

static void connect_subflow(struct weft_path *primary, struct weft__subflow_id id)
{
	const struct weft__link *link = primary->user;
	struct weft_node *node = node_of(primary->port->user);
	struct subflow_connect *connect = link && !link->context->closing ? calloc(1, sizeof *connect) : NULL;

	if (!connect)
		return;
	connect->work = (struct weft_work_item){.run = run_connect, .group = &node->striping};
	connect->context = subflow_context(link->context, id.index);
	write_hello(node, id, &connect->hello);
	snprintf(connect->peer, sizeof connect->peer, "%s", link->peer_node);
	if (!choose_other_address(link, id.index, &connect->address)) {
		connect->address = (struct weft__address){0};
		weft__path_peer_address(primary, connect->address.text);
		while (link->context->ports[connect->address.rail] != primary->port)
			connect->address.rail++;
	}
	weft_work_post(node->core.runner, &connect->work, 0);
}

void weft__striping_cancel(struct weft_node *node)
{
	struct weft_work_item *work;
	unsigned int events;

	while (node->core.runner && (work = weft_work_take(node->core.runner, &node->striping, &events)))
		free(WEFT_CONTAINER_OF(work, struct subflow_connect, work));
}

/* ---- events ---- */

int weft__striping_accept(const struct weft__rail *rail, const struct weft__hello *theirs, struct weft_hello *mine,
			  struct weft_port **port)
{
	struct weft_port *primary = rail->datagrams ? weft__subflow_accept(&rail->node->striping, id_of(theirs)) : NULL;
	/* Only this thread closes the ports of a running node. */
	const struct weft__context *context = primary ? subflow_context(primary->user, theirs->to_index) : NULL;

	*port = context ? context->ports[rail - rail->node->core.rails] : NULL;
	write_hello(rail->node, id_of(theirs), mine);
	return *port ? 0 : -WEFT_ENOENT;
}

void weft__striping_path_up(void *port_user, struct weft_path *path, const struct weft_hello *theirs, void *request)
{
	struct weft__striping *striping = &node_of(port_user)->striping;
	struct weft__hello hello = {0};

	(void)weft__hello_decode(theirs, &hello);
	if (request ? request == striping : weft__is_subflow_hello(&hello))
		weft__subflow_up(striping, path, id_of(&hello));
	else
		weft__link_path_up(port_user, path, theirs, request);
}

void weft__striping_connect_failed(void *port_user, void *request, int error, const char *why)
{
	if (request == &node_of(port_user)->striping)
		weft_log(WEFT_LOG_DEBUG, "path", "a subflow could not connect error %s why %s", weft_error_name(error),
			 why);
	else
		weft__link_connect_failed(port_user, request, error, why);
}

void weft__striping_path_down(void *port_user, struct weft_path *path, enum weft_down_reason reason)
{
	if (weft__is_subflow(path))
		path->port->driver->disconnect(path);
	else
		weft__link_path_down(port_user, path, reason);
}

/* ---- attached workers ---- */

/* The cache, whose channel has this priority, spreads its chunks over the workers itself. */
static bool is_not_bulk(const struct weft_path *path, uint8_t stream, bool is_outgoing)
{
	const struct weft__link *link = path->user;
	const struct weft__tx_lane *tx = link && is_outgoing ? weft__tx_lane_at(link, stream) : NULL;
	const struct weft__rx_lane *rx = link && !is_outgoing ? weft__rx_lane_at(link, stream) : NULL;

	if (tx && tx->sender && tx->sender->endpoint)
		return tx->sender->endpoint->channel->opts.priority != WEFT_PRIORITY_BULK;
	return rx && rx->terms.priority != WEFT_PRIORITY_BULK;
}

static int enable_ports(void *argument)
{
	struct weft__context *context = argument;

	for (unsigned int rail = 0; rail < context->port_count; rail++)
		if (context->ports[rail] && context->node->rails[rail].datagrams)
			weft__striping_enable(context->ports[rail], &weft__node_of(context->node)->striping);
	return 0;
}

static int disable_ports(void *argument)
{
	struct weft__context *context = argument;

	for (unsigned int rail = 0; rail < context->port_count; rail++)
		if (context->ports[rail] && context->node->rails[rail].datagrams)
			weft__striping_disable(context->ports[rail]);
	return 0;
}

void weft__node_stripe_over(struct weft_node *node, struct weft_worker *const *workers, unsigned int count,
			    unsigned int cpu_count)
{
	WEFT_ASSERT(!node->striped_count && count <= WEFT__WORKERS_MAX);
	if (count < 2 || node->core.opts.stripe_workers || node->striping.width > 1)
		return;
	for (unsigned int i = 0; i < count; i++)
		node->striped[i] = weft__context_of(workers[i]);
	node->striped_count = count;
	node->striping.width = MIN(count, WEFT__STRIPES_MAX);
	node->striping.allows = is_not_bulk;
	node->striping.is_opportunistic = true;
	node->striping.is_oversubscribed = count > cpu_count;
	for (unsigned int i = 0; i < count; i++)
		weft_work_call(workers[i], enable_ports, node->striped[i]);
}

static int forget_workers(void *argument)
{
	struct weft_node *node = argument;

	weft__striping_cancel(node);
	pthread_mutex_lock(&node->striping.lock); /* a subflow may still come up */
	node->striping.width = node->striped_count = 0;
	pthread_mutex_unlock(&node->striping.lock);
	return 0;
}

void weft__node_unstripe(struct weft_node *node)
{
	if (!node->striped_count)
		return;
	for (unsigned int i = 0; i < node->striped_count; i++)
		weft_work_call(node->striped[i]->worker, disable_ports, node->striped[i]);
	weft__runner_call(node, forget_workers, node);
}

/* ---- options ---- */

void weft__striping_init(struct weft_node *node)
{
	node->striping.connect = connect_subflow;
	pthread_mutex_init(&node->striping.lock, NULL);
	weft_list_init(&node->striping.groups);
}

static int read_option(const struct weft_node *node, const char *name, const char *variable, uint32_t most,
		       uint32_t *value)
{
	const char *text = *value || node->core.simulation ? NULL : secure_getenv(variable);
	uint64_t number = *value;

	if (text && *text && weft_parse_number(text, 1, most, &number) < 0)
		return weft_set_error(WEFT_EINVAL, "%s: %s", variable, weft_last_error());
	if (number > most)
		return weft_set_error(WEFT_EINVAL, "%s %u: the limit is %u", name, *value, most);
	*value = (uint32_t)number;
	return 0;
}

int weft__striping_read_options(struct weft_node *node)
{
	struct weft_node_opts *opts = &node->core.opts;
	int rc = read_option(node, "stripe_workers", "WEFT_STRIPE_WORKERS", WEFT__STRIPES_MAX, &opts->stripe_workers);

	rc = rc
		     ?: read_option(node, "stripe_addresses", "WEFT_STRIPE_ADDRESSES", WEFT__ADDRESSES_MAX,
				    &opts->stripe_addresses);
	opts->stripe_addresses = opts->stripe_addresses ?: 1;
	if (opts->role & WEFT_NODE_LEAF)
		node->striping.width = opts->stripe_workers ?: MIN(opts->worker_count, WEFT__STRIPES_MAX);
	return rc;
}

void weft__striping_plan(struct weft_node *node)
{
	bool has_datagrams = node->join.is_allowed;

	for (unsigned int i = 0; i < node->core.rail_count; i++)
		has_datagrams |= node->core.rails[i].datagrams;
	if (!has_datagrams)
		node->striping.width = 0;
}
