/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the front has asked of the group and is not answered yet. There is a limit to it, which is where load is shed.
 */
#ifndef WEFT_RUNNER_PENDING_H
#define WEFT_RUNNER_PENDING_H

#include "runner/replica.h"

#include <weft/list.h>

#define PENDING_MAX 16384u
#define PENDING_RESERVE 256u /* of them, for operators: an overloaded member can still say that it is */
#define PENDING_MAX_BYTES (64u << 20)

/* Each in the order of age. */
enum pending_queue {
	PENDING_UNSENT,
	PENDING_PROPOSED,
	PENDING_READS,
	PENDING_ADMIN,
	PENDING_PASSED_ON,
	PENDING_QUEUES
};

struct pending_request {
	struct weft_list link;
	uint64_t ticket; /* 0: free. They grow, and none of an earlier life of the process is likely to come again */
	uint64_t since_ns;
	replica_done_fn *done;
	void *user;
	char *data;
	uint32_t len_bytes;
	enum pending_queue queue;
	bool is_retransmitted;
	_Alignas(8) char small[192];
};

struct pending {
	struct weft_list queues[PENDING_QUEUES], free;
	struct pending_request *errands;
	unsigned int lengths[PENDING_QUEUES], count, touched;
	size_t bytes, proposed_bytes;
	uint64_t serial, shed;
};

int weft__pending_open(struct pending *pending, uint64_t seed);
/* Ends each with -WEFT_ECLOSED. */
void weft__pending_close(struct pending *pending);

/* One more, with room for len_bytes. -WEFT_EBUSY, -WEFT_ENOMEM. */
int weft__pending_add(struct pending *pending, enum pending_queue queue, size_t len_bytes,
		      struct pending_request **out);
struct pending_request *weft__pending_find(const struct pending *pending, uint64_t ticket);
/* Frees it, then calls back. */
void weft__pending_end(struct pending *pending, struct pending_request *errand, int status, const void *data,
		       size_t len_bytes);
/* Those that were proposed are unsent again, ahead of the others. */
void weft__pending_recall(struct pending *pending);

/* Higher than all so far, and that of no errand. */
static inline uint64_t weft__pending_ticket(struct pending *pending)
{
	return ++pending->serial * PENDING_MAX;
}

static inline struct pending_request *weft__pending_first(const struct pending *pending, enum pending_queue queue)
{
	const struct weft_list *head = &pending->queues[queue];

	return weft_list_empty(head) ? NULL : WEFT_CONTAINER_OF(head->next, struct pending_request, link);
}

static inline void weft__pending_move(struct pending *pending, struct pending_request *errand, enum pending_queue queue)
{
	pending->lengths[errand->queue]--;
	pending->lengths[queue]++;
	pending->proposed_bytes += queue == PENDING_PROPOSED ? errand->len_bytes : 0;
	errand->queue = queue;
	weft_list_remove(&errand->link);
	weft_list_push_back(&pending->queues[queue], &errand->link);
}

#endif
