/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner's list of connections of its own. Entries that have ended are freed as the list is looked at.
 */
#include "link/connecting.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#define PASSED_A_LOOK 8u
#define INSISTS_NS UINT64_C(500000000)

struct weft__connecting {
	struct weft_list link, in_names;
	const struct weft__station *station; /* to compare with */
	_Atomic bool ended;
	bool is_remote;
	uint64_t insists_ns; /* until then; 0: nobody has been refused for it */
	char peer[];
};

static bool has_ended(const struct weft__connecting *connecting)
{
	/* pairs with the release in weft__connecting_end */
	return atomic_load_explicit(&connecting->ended, memory_order_acquire);
}

/* Goes round the list, past a few that stand each time. */
static void free_ended(struct weft_node *node)
{
	struct weft_list *first;

	for (unsigned int passed = 0; passed < PASSED_A_LOOK && (first = weft_list_pop_front(&node->connecting));) {
		struct weft__connecting *connecting = WEFT_CONTAINER_OF(first, struct weft__connecting, link);

		if (has_ended(connecting)) {
			weft_list_remove(&connecting->in_names);
			free(connecting);
		} else {
			weft_list_push_back(&node->connecting, first);
			passed++;
		}
	}
}

struct weft__connecting *weft__connecting_begin(struct weft__station *station, const char *peer, bool is_remote)
{
	struct weft__names *names = &station->node->named_connecting;
	struct weft__connecting *connecting;

	free_ended(station->node); /* who only connects must not gather them */
	if (!names->lists && !weft__names_init(names, station->node->opts.links_max))
		return NULL;
	connecting = calloc(1, sizeof *connecting + strlen(peer) + 1);
	if (!connecting)
		return NULL;
	connecting->station = station;
	connecting->is_remote = is_remote;
	strcpy(connecting->peer, peer);
	weft_list_push_back(&station->node->connecting, &connecting->link);
	weft_list_push_back(weft__names_list(names, peer), &connecting->in_names);
	return connecting;
}

void weft__connecting_end(struct weft__connecting *connecting)
{
	/* pairs with the acquire in has_ended, after which it is freed */
	if (connecting)
		atomic_store_explicit(&connecting->ended, true, memory_order_release);
}

static bool insists(struct weft__connecting *connecting)
{
	uint64_t now_ns = weft_worker_renew_now(connecting->station->node->runner);

	if (!connecting->insists_ns)
		connecting->insists_ns = now_ns + INSISTS_NS;
	return now_ns < connecting->insists_ns;
}

bool weft__connecting_to(struct weft__station *station, const char *peer, bool is_remote)
{
	struct weft_list *named;

	free_ended(station->node);
	if (weft_list_empty(&station->node->connecting))
		return false;
	named = weft__names_list(&station->node->named_connecting, peer);
	WEFT_LIST_FOR_EACH(at, named) {
		struct weft__connecting *connecting = WEFT_CONTAINER_OF(at, struct weft__connecting, in_names);

		if (!has_ended(connecting) && connecting->station == station && strcmp(connecting->peer, peer) == 0)
			return (!is_remote && !connecting->is_remote) || insists(connecting);
	}
	return false;
}

void weft__connecting_drop(struct weft_node *node)
{
	while (!weft_list_empty(&node->connecting))
		free(WEFT_CONTAINER_OF(weft_list_pop_front(&node->connecting), struct weft__connecting, link));
	weft__names_fini(&node->named_connecting);
}
