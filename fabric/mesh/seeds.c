/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Seeds. The overlay needs a member's name, so a seed that is only an address is asked for it: a node that refuses a connection
 * meant for another name tells its own.
 */
#include "mesh/mesh.h"

#include <sys/param.h>
#include <weft/address.h>
#include <weft_internal/backoff.h>

#define SEEDS_MAX 256u
#define BACKOFF_MIN_NS (20 * OVERLAY_MS)
#define BACKOFF_MAX_NS (5000 * OVERLAY_MS)
#define NAME_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

struct mesh_seed {
	struct weft_mesh *mesh;
	struct weft_list link;
	struct weft_sender *sender;
	uint64_t retry_ns, backoff_ns;
	char addresses[];
};

static int join(struct weft_mesh *mesh, const char *name, const char *addresses)
{
	if (strcmp(name, weft_node_name(mesh->node)) == 0)
		return 0;
	return weft__membership_join(mesh->overlay.membership, name, addresses);
}

static void drop(struct mesh_seed *seed)
{
	weft_sender_close(&seed->sender);
	weft_list_remove(&seed->link);
	seed->mesh->seed_count--;
	free(seed);
}

static void retry_later(struct mesh_seed *seed)
{
	uint64_t now_ns = seed->mesh->overlay.context.now_ns;

	weft_sender_close(&seed->sender);
	seed->retry_ns = now_ns + weft__backoff_next(&seed->backoff_ns, BACKOFF_MIN_NS, BACKOFF_MAX_NS,
						     seed->mesh->overlay.context.id + now_ns);
	weft__mesh_wake_at(seed->mesh, seed->retry_ns);
}

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	const char *name = weft_sender_stranger(sender);
	struct mesh_seed *seed = user;
	struct weft_mesh *mesh = seed->mesh;

	(void)event;
	(void)cause;
	weft__mesh_begin(mesh);
	if (name && join(mesh, name, seed->addresses) == 0)
		drop(seed);
	else
		retry_later(seed);
	weft__mesh_end(mesh);
}

static int ask_name(struct mesh_seed *seed)
{
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_sender_event,
					.user = seed,
					.addresses = seed->addresses};

	return weft_sender_open(seed->mesh->worker, seed->mesh->channels[OVERLAY_CONTROL], WEFT_SWITCH_ANYONE "mesh",
				&opts, &seed->sender);
}

static int add_address(struct weft_mesh *mesh, const char *addresses)
{
	size_t size_bytes = strlen(addresses) + 1;
	struct mesh_seed *seed;
	int rc;

	WEFT_LIST_FOR_EACH(at, &mesh->seeds)
		if (strcmp(WEFT_CONTAINER_OF(at, struct mesh_seed, link)->addresses, addresses) == 0)
			return 0;
	if (mesh->seed_count == SEEDS_MAX)
		return weft_set_error(WEFT_ENOSPC, "seed %s: %u other addresses have not answered yet", addresses,
				      SEEDS_MAX);
	seed = calloc(1, sizeof *seed + size_bytes);
	if (!seed)
		return weft_set_error(WEFT_ENOMEM, "no memory for seed %s", addresses);
	seed->mesh = mesh;
	memcpy(seed->addresses, addresses, size_bytes);
	weft_list_push_back(&mesh->seeds, &seed->link);
	mesh->seed_count++;
	rc = ask_name(seed);
	if (rc == -WEFT_EAGAIN || rc == -WEFT_ENOSPC) {
		retry_later(seed);
		return 0;
	}
	if (rc < 0)
		drop(seed);
	return rc;
}

int weft__mesh_seeds_add(struct weft_mesh *mesh, const char *text)
{
	size_t len = strspn(text, NAME_LETTERS);
	bool has_name = text[len] != ':';
	const char *addresses = has_name ? text + len + (text[len] == '=') : text;
	char name[WEFT_NAME_MAX + 1] = "";

	if (!len || len > WEFT_NAME_MAX || !strchr("=:", text[len]) || strlen(addresses) > MESH_ADDRESSES_MAX)
		return weft_set_error(
			WEFT_EINVAL,
			"seed \"%.100s\" is not of the form udp:10.0.0.1:7000, NAME=udp:10.0.0.1:7000 or NAME", text);
	if (!has_name)
		return add_address(mesh, addresses);
	memcpy(name, text, len);
	return (*addresses ? weft_address_check_peer(addresses) : 0) ?: join(mesh, name, addresses);
}

void weft__mesh_seeds_tick(struct weft_mesh *mesh)
{
	WEFT_LIST_FOR_EACH(at, &mesh->seeds) {
		struct mesh_seed *seed = WEFT_CONTAINER_OF(at, struct mesh_seed, link);

		if (seed->sender)
			continue;
		if (mesh->overlay.context.now_ns < seed->retry_ns)
			weft__mesh_wake_at(mesh, seed->retry_ns);
		else if (ask_name(seed) < 0)
			retry_later(seed);
	}
}

void weft__mesh_seeds_close(struct weft_mesh *mesh)
{
	WEFT_LIST_FOR_EACH(at, &mesh->seeds)
		drop(WEFT_CONTAINER_OF(at, struct mesh_seed, link));
}
