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

#define POLL_NS CLIENT_MS
#define RETRY_NS (2000 * CLIENT_MS)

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

void weft__network_close(struct weft_control *control)
{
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

void weft__network_send(struct weft_control *control)
{
	if (!control->network.is_wanted || !control->network.offer.needs_credentials ||
	    control->line->wants_credentials)
		return;
	control->line->wants_credentials = true;
	weft__frames_put(&control->outbox, (struct frame){.kind = FRAME_CREDENTIALS}, "");
}

static void import_credentials(struct weft_control *control, const void *credentials, size_t len_bytes)
{
	struct network *network = &control->network;
	int rc = weft_node_import_credentials(control->node, credentials, len_bytes);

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

static void import_file(struct weft_control *control, int fd)
{
	struct stat file;
	void *data = fstat(fd, &file) < 0 ? MAP_FAILED
					  : mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_PRIVATE, fd, 0);

	close(fd);
	if (data == MAP_FAILED) {
		import_credentials(control, "", 1); /* which reports the failure */
		return;
	}
	import_credentials(control, data, (size_t)file.st_size);
	munmap(data, (size_t)file.st_size);
}

static void withdraw_credentials(struct weft_control *control)
{
	weft_node_withdraw_credentials(control->node);
	if (control->network.has_credentials)
		return;
	import_credentials(control, "", 1); /* a node with its own goes on, and any other stops waiting */
}

bool weft__network_receive(struct weft_control *control, int fd)
{
	char *credentials = control->line->wants_credentials ? malloc(DOOR_CREDENTIALS_MAX_BYTES) : NULL;
	int file = -1;
	ssize_t len = credentials ? weft__door_receive(fd, credentials, DOOR_CREDENTIALS_MAX_BYTES, &file) : 0;

	if (file >= 0) {
		import_file(control, file);
	} else if (len == 1 && *credentials == *DOOR_CREDENTIALS_WITHDRAWN) {
		withdraw_credentials(control);
	} else if (len > 0) {
		import_credentials(control, credentials, (size_t)len);
		explicit_bzero(credentials, (size_t)len);
	}
	free(credentials);
	return len > 0;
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
