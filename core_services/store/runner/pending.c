/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is not answered yet: a table in which the low bits of a ticket are its place.
 */
#include "runner/pending.h"

#include <stdlib.h>
#include <weft/errors.h>

int weft__pending_open(struct pending *pending, uint64_t seed)
{
	*pending = (struct pending){.errands = calloc(PENDING_MAX, sizeof *pending->errands),
				    .serial = seed / PENDING_MAX / 2};
	weft_list_init(&pending->free);
	for (unsigned int i = 0; i < PENDING_QUEUES; i++)
		weft_list_init(&pending->queues[i]);
	return pending->errands ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for a member's requests");
}

void weft__pending_close(struct pending *pending)
{
	for (unsigned int i = 0; i < pending->touched; i++)
		if (pending->errands[i].ticket)
			weft__pending_end(pending, &pending->errands[i], -WEFT_ECLOSED, NULL, 0);
	free(pending->errands);
	pending->touched = 0;
}

int weft__pending_add(struct pending *pending, enum pending_queue queue, size_t len_bytes, struct pending_request **out)
{
	struct weft_list *used_before;
	struct pending_request *errand;
	char *large = NULL;

	if (pending->count >= PENDING_MAX - (queue == PENDING_ADMIN ? 0 : PENDING_RESERVE) ||
	    (len_bytes > sizeof errand->small && pending->bytes + len_bytes > PENDING_MAX_BYTES)) {
		pending->shed++;
		return -WEFT_EBUSY;
	}
	if (len_bytes > sizeof errand->small && !(large = malloc(len_bytes)))
		return -WEFT_ENOMEM;
	used_before = weft_list_pop_front(&pending->free);
	errand = used_before ? WEFT_CONTAINER_OF(used_before, struct pending_request, link)
			     : &pending->errands[pending->touched++];
	errand->ticket = weft__pending_ticket(pending) + (uint64_t)(errand - pending->errands);
	errand->data = large ? large : errand->small;
	errand->len_bytes = (uint32_t)len_bytes;
	errand->queue = queue;
	errand->is_retransmitted = false;
	weft_list_push_back(&pending->queues[queue], &errand->link);
	pending->lengths[queue]++;
	pending->count++;
	pending->bytes += len_bytes;
	*out = errand;
	return 0;
}

struct pending_request *weft__pending_find(const struct pending *pending, uint64_t ticket)
{
	struct pending_request *errand = &pending->errands[ticket % PENDING_MAX];

	return ticket && errand->ticket == ticket ? errand : NULL;
}

void weft__pending_end(struct pending *pending, struct pending_request *errand, int status, const void *data,
		       size_t len_bytes)
{
	if (errand->data != errand->small)
		free(errand->data);
	errand->ticket = 0;
	pending->lengths[errand->queue]--;
	pending->count--;
	pending->bytes -= errand->len_bytes;
	pending->proposed_bytes -= errand->queue == PENDING_PROPOSED ? errand->len_bytes : 0;
	weft_list_remove(&errand->link);
	weft_list_push_front(&pending->free, &errand->link);
	if (errand->done)
		errand->done(status, data, len_bytes, errand->user);
}

void weft__pending_recall(struct pending *pending)
{
	struct weft_list *proposed = &pending->queues[PENDING_PROPOSED];

	while (!weft_list_empty(proposed)) {
		struct pending_request *errand = WEFT_CONTAINER_OF(proposed->prev, struct pending_request, link);

		weft_list_remove(&errand->link);
		weft_list_push_front(&pending->queues[PENDING_UNSENT], &errand->link);
		errand->queue = PENDING_UNSENT;
		errand->is_retransmitted = true;
	}
	pending->lengths[PENDING_UNSENT] += pending->lengths[PENDING_PROPOSED];
	pending->lengths[PENDING_PROPOSED] = 0;
	pending->proposed_bytes = 0;
}
