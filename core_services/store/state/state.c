/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state's beginning and end.
 */
#include "state/state_private.h"

#include <stdlib.h>
#include <weft/errors.h>

int weft__state_open(const struct state_opts *opts, struct state **out)
{
	struct state *state = weft__state_allocate(sizeof *state);
	int rc = state ? weft__store_open(&state->store, opts->shared) : -WEFT_ENOMEM;

	if (rc) {
		free(state);
		return rc;
	}
	pb__result__init(&state->no_result);
	*out = state;
	return 0;
}

void weft__state_close(struct state **state)
{
	if (!*state)
		return;
	weft__state_save_end(*state);
	weft__loader_free(*state);
	weft__sessions_free(*state);
	weft__leases_free(*state);
	weft__scratch_close(&(*state)->scratch);
	weft__store_close(&(*state)->store);
	free(*state);
	*state = NULL;
}

const struct store *weft__state_store(const struct state *state)
{
	return &state->store;
}

void weft__state_set_pulse(struct state *state, void (*beat)(void *user), void *user)
{
	state->store.pulse = (struct pulse){.beat = beat, .user = user};
}

uint64_t weft__state_revision(const struct state *state)
{
	return state->store.revision;
}

int weft__state_view_fd(const struct state *state)
{
	return state->store.heap.region.reader_fd;
}

void weft__state_vouch(struct state *state, uint64_t valid_until_ns)
{
	/* Pairs with weft__view_valid_until_ns. */
	atomic_store_explicit(&state->store.heap.region.head->valid_until_ns, valid_until_ns, memory_order_release);
}
