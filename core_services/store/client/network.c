/* SPDX-License-Identifier: Apache-2.0 */
#include "client/network.h"

#include "client/control_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/problem.h>
#include <weft_internal/requests.h>
#include <weft_internal/shared_network.h>

#define POLL_NS CLIENT_MS
#define RETRY_NS (2000 * CLIENT_MS)

/* Credentials from the member. Parsing them takes milliseconds, so the item goes to the runner, and returns with the result. */
struct credentials_import {
	struct weft_work_item item;
	struct weft_control *control;
	int file; /* holds them if they are too long for data; else -1 */
	int status;
	char error[WEFT_ERROR_BYTES];
	size_t len_bytes;
	char data[DOOR_CREDENTIALS_MAX_BYTES];
};

static void set_timer(struct weft_control *control, uint64_t wait_ns)
{
	struct network *network = &control->network;

	if (network->is_wanted && *network->member && !network->is_joined &&
	    (network->has_credentials || !network->offer.needs_credentials))
		weft_timer_set(control->worker, &network->timer,
			       wait_ns ? weft_worker_now(control->worker) + wait_ns : 0);
}

static bool is_advertised(const struct network *network)
{
	return *network->offer.advertise && strcmp(network->joined, network->offer.name) == 0;
}

static void find_addresses(struct weft_control *control)
{
	struct network *network = &control->network;
	char *addresses = network->addresses;

	snprintf(network->joined, sizeof network->joined, "%s", weft_control_shared_network(control));
	if (is_advertised(network)) {
		snprintf(addresses, sizeof network->addresses, "%s", network->offer.advertise);
		return;
	}
	for (unsigned int i = 0; weft_node_address(control->node, i, addresses, sizeof network->addresses) == 0; i++)
		if (strncmp(addresses, SHARED_ADDRESS, strlen(SHARED_ADDRESS)) == 0)
			return;
	*addresses = 0;
}

void weft__network_addresses_for(const struct weft_control *control, bool is_own, char *text, size_t size_bytes)
{
	bool has_verbs = is_own && weft_node_address(control->node, 1, text, size_bytes) == 0 &&
			 strncmp(text, "verbs:", 6) == 0;
	size_t len = has_verbs ? strlen(text) : 0;

	if ((size_t)snprintf(text + len, size_bytes - len, "%s%s", has_verbs ? "+" : "", control->network.addresses) >=
	    size_bytes - len)
		snprintf(text, size_bytes, "%s", control->network.addresses);
}

static void note_failure(struct weft_control *control, int error)
{
	struct network *network = &control->network;
	bool is_choice = error == -WEFT_EPERM || !*network->offer.name;

	if (error != -WEFT_EPERM && !*network->offer.name)
		weft_set_error(error, "member \"%s\" shares no network: start weftd with --share, or set WEFT_LISTEN",
			       network->member);
	if (!is_choice)
		set_timer(control, RETRY_NS);
	if (strncmp(network->why_not, weft_last_error(), sizeof network->why_not - 1) == 0)
		return;
	if (!is_choice)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "node", weft_node_name(control->node), WEFT_NEVER,
				   "cannot use the shared network: %s", weft_last_error());
	snprintf(network->why_not, sizeof network->why_not, "%s", weft_last_error());
	weft_log(is_choice ? WEFT_LOG_DEBUG : WEFT_LOG_WARN, "registry",
		 "node %s cannot use the shared network cause %s action its services and routes stay on this host",
		 weft_node_name(control->node), network->why_not);
}

static void try_to_join(struct weft_timer *timer, void *user)
{
	struct weft_control *control = user;
	struct network *network = &control->network;
	int rc = weft_node_join_network(control->node, weft_control_shared_network(control));

	(void)timer;
	if (rc == -WEFT_EAGAIN) {
		set_timer(control, POLL_NS);
		return;
	}
	if (rc == 0)
		find_addresses(control);
	else
		note_failure(control, rc);
	if (rc == 0)
		weft_problem_clear("node", weft_node_name(control->node));
	network->is_joined = rc == 0;
	network->is_settled = true;
	weft__registrations_network_changed(control);
}

void weft__network_init(struct weft_control *control)
{
	weft_timer_init(&control->network.timer, try_to_join, control);
}

static int do_nothing(void *argument)
{
	(void)argument;
	return 0;
}

void weft__network_close(struct weft_control *control)
{
	struct weft_work_item *item;
	unsigned int events;

	if (control->network.import_count) /* the runner works in order, so all imports are back after this */
		(void)weft_work_call(weft__node_runner(control->node), do_nothing, NULL);
	while (control->network.import_count && (item = weft_work_take(control->worker, &control->network, &events)))
		free(WEFT_CONTAINER_OF(item, struct credentials_import, item));
	weft_problem_clear("node", weft_node_name(control->node));
	weft_timer_cancel(control->worker, &control->network.timer);
}

/* A node joins one network for life. */
static void warn_if_renamed(const struct weft_control *control, const char *member, const char *offered)
{
	const struct network *network = &control->network;
	bool used_the_offer = network->is_joined && strcmp(network->joined, network->offer.name) == 0;

	if (network->is_joined && strcmp(network->joined, offered) == 0)
		weft_problem_clear("node", weft_node_name(control->node));
	if (used_the_offer && strcmp(network->joined, offered) != 0 && strcmp(network->member, member) == 0) {
		weft_log(WEFT_LOG_WARN, "registry",
			 "node %s may be cut off from other hosts cause it uses the shared network \"%s\", and member "
			 "%s now offers %s action share that network again, or restart this process",
			 weft_node_name(control->node), network->joined, member, *offered ? offered : "none");
		weft_problem_raise(WEFT_PROBLEM_WARNING, "node", weft_node_name(control->node), WEFT_NEVER,
				   "uses a network that is no longer shared: restart it");
	}
}

void weft__network_offered(struct weft_control *control, const char *member, const struct network_offer *offer)
{
	struct network *network = &control->network;

	warn_if_renamed(control, member, offer->name);
	snprintf(network->member, sizeof network->member, "%s", member);
	network->offer = *offer;
	weft_timer_cancel(control->worker, &network->timer); /* this member may need credentials first */
	set_timer(control, 0);
	/* The member may have been restarted with another address. */
	if (network->is_joined && is_advertised(network) && strcmp(network->addresses, offer->advertise) != 0) {
		find_addresses(control);
		weft__registrations_network_changed(control);
	}
}

void weft__network_want(struct weft_control *control)
{
	if (control->network.is_wanted)
		return;
	control->network.is_wanted = control->stirred = true;
	set_timer(control, 0);
}

int weft__control_join_network(struct weft_control *control, char *addresses, size_t size_bytes)
{
	weft__network_want(control);
	if (!control->network.is_settled)
		return -WEFT_EAGAIN;
	if (!control->network.is_joined)
		return weft_set_error(WEFT_ENODEV, "%s", control->network.why_not);
	weft__network_addresses_for(control, true, addresses, size_bytes);
	return 0;
}

void weft__network_send(struct weft_control *control)
{
	if (!control->network.is_wanted || !control->network.offer.needs_credentials ||
	    control->line->wants_credentials)
		return;
	control->line->wants_credentials = true;
	weft__frames_put(&control->outbox, (struct frame){.kind = FRAME_CREDENTIALS}, "");
}

static void note_import(struct weft_control *control, int rc)
{
	struct network *network = &control->network;

	if (rc < 0 && network->is_joined && (rc != -WEFT_EEXIST || !network->has_credentials))
		weft_log(WEFT_LOG_WARN, "registry",
			 "node %s cannot use the credentials of member %s cause %s action restart this process",
			 weft_node_name(control->node), network->member, weft_last_error());
	if (rc == 0 || rc == -WEFT_EEXIST) {
		network->has_credentials = true;
		set_timer(control, 0);
	} else if (!network->is_joined) {
		note_failure(control, rc);
		network->is_settled = true;
		weft__registrations_network_changed(control);
	}
}

static bool is_withdrawal(const struct credentials_import *import)
{
	return import->file < 0 && import->len_bytes == 1 && *import->data == *DOOR_CREDENTIALS_WITHDRAWN;
}

/* After a withdrawal, a node with credentials of its own goes on, and one that never had any stops waiting. */
static void finish_import(struct weft_work_item *item, unsigned int was_withdrawal)
{
	struct credentials_import *import = WEFT_CONTAINER_OF(item, struct credentials_import, item);
	struct weft_control *control = import->control;

	control->network.import_count--;
	if (!was_withdrawal || !control->network.has_credentials)
		note_import(control, import->status < 0 ? weft_set_error(import->status, "%s", import->error) : 0);
	free(import);
}

static int import_file(struct weft_node *node, int fd)
{
	struct stat file;
	void *data = fstat(fd, &file) < 0 ? MAP_FAILED
					  : mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
	int rc;

	close(fd);
	if (data == MAP_FAILED)
		return weft_node_import_credentials(node, "", 1); /* which reports the failure */
	rc = weft_node_import_credentials(node, data, (size_t)file.st_size);
	munmap(data, (size_t)file.st_size);
	return rc;
}

/* Thread: runner. */
static void run_import(struct weft_work_item *item, unsigned int events)
{
	struct credentials_import *import = WEFT_CONTAINER_OF(item, struct credentials_import, item);
	struct weft_node *node = import->control->node;

	events = is_withdrawal(import);
	if (events)
		weft_node_withdraw_credentials(node);
	import->status = import->file >= 0 ? import_file(node, import->file)
					   : weft_node_import_credentials(node, import->data, import->len_bytes);
	snprintf(import->error, sizeof import->error, "%s", weft_last_error());
	explicit_bzero(import->data, import->len_bytes);
	item->run = finish_import;
	weft_work_post(import->control->worker, item, events);
}

bool weft__network_receive(struct weft_control *control, int fd)
{
	struct credentials_import *import = control->line->wants_credentials ? malloc(sizeof *import) : NULL;
	int file = -1;
	ssize_t len = import ? weft__door_receive(fd, import->data, sizeof import->data, &file) : 0;

	if (len <= 0) {
		if (file >= 0)
			close(file);
		free(import);
		return false;
	}
	import->item = (struct weft_work_item){.run = run_import, .group = &control->network};
	import->control = control;
	import->file = file;
	import->len_bytes = (size_t)len;
	control->network.import_count++;
	weft_work_post(weft__node_runner(control->node), &import->item, 0);
	return true;
}

const char *weft_control_shared_network(const struct weft_control *control)
{
	const char *chosen = secure_getenv("WEFT_MEMBER");

	if (!*control->network.offer.name)
		return NULL;
	return chosen && *chosen ? chosen : control->network.offer.name;
}

bool weft_control_shared_network_is_secure(const struct weft_control *control)
{
	return control->network.offer.needs_credentials;
}
