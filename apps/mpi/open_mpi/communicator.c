/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See communicator.h.
 */
#include "communicator.h"

#include <ompi/mca/coll/coll.h>

/* What the ranks exchange when a communicator opens. */
struct wompi_introduction {
	uint64_t host;
	uint32_t number;
	int32_t rank;
};

struct wompi_early {
	struct weft_list link;
	size_t len_bytes;
	char data[];
};

static int by_host(const void *a, const void *b)
{
	const struct wompi_introduction *left = a, *right = b;

	return left->host == right->host ? left->rank - right->rank : left->host < right->host ? -1 : 1;
}

/* Hosts are numbered by their first ranks, so that the order of a reduction is the same in each run. */
static void group_by_host(struct wompi_communicator *communicator, struct wompi_introduction *all, int size)
{
	struct wompi_member *members = communicator->members;

	qsort(all, (size_t)size, sizeof *all, by_host);
	for (int i = 0, first = 0; i < size; i++) {
		first = all[i].host == all[first].host ? first : i;
		members[all[i].rank].number = all[i].number;
		members[all[i].rank].host = all[first].rank;
		members[all[i].rank].local_index = i - first;
		if (all[i].host == wompi.host)
			communicator->locals[communicator->local_count++] = all[i].rank;
	}
	for (int rank = 0; rank < size; rank++)
		if (members[rank].local_index) {
			members[rank].host = members[members[rank].host].host;
		} else {
			members[rank].host = communicator->host_count;
			communicator->leaders[communicator->host_count++] = rank;
		}
}

/* Sorts the ranks by the numbers of their hosts, so that one link of the ring enters each host and one leaves it. */
static void form_ring(struct wompi_communicator *communicator, struct wompi_introduction *all, int size)
{
	int at = 0;

	for (int i = 0; i < size; i++)
		all[i].host = (uint64_t)communicator->members[all[i].rank].host;
	qsort(all, (size_t)size, sizeof *all, by_host);
	while (at + 1 < size && all[at].rank != communicator->rank)
		at++;
	communicator->ring.position = at;
	communicator->ring.previous = all[(at ?: size) - 1].rank;
	communicator->ring.next = all[at + 1 < size ? at + 1 : 0].rank;
}

int wompi_communicator_open(struct wompi_communicator *communicator, ompi_communicator_t *comm)
{
	int size = ompi_comm_size(comm), error;
	struct wompi_introduction *all = wompi_allocate((size_t)size * sizeof *all), mine;

	communicator->comm = comm;
	communicator->rank = ompi_comm_rank(comm);
	communicator->members = wompi_allocate((size_t)size * sizeof *communicator->members);
	communicator->leaders = wompi_allocate(2 * (size_t)size * sizeof(int));
	communicator->locals = communicator->leaders + size;
	communicator->size = size;
	for (int rank = 0; rank < size; rank++)
		weft_list_init(&communicator->members[rank].early);
	wompi_enter();
	communicator->number = wompi_number(WOMPI_COMMUNICATORS, communicator);
	wompi_leave();
	mine = (struct wompi_introduction){wompi.host, (uint32_t)communicator->number, communicator->rank};
	error = comm->c_coll->coll_allgather(&mine, sizeof mine, MPI_BYTE, all, sizeof mine, MPI_BYTE, comm,
					     comm->c_coll->coll_allgather_module);
	if (!error) {
		group_by_host(communicator, all, size);
		form_ring(communicator, all, size);
	}
	free(all);
	return error;
}

void wompi_communicator_close(struct wompi_communicator *communicator)
{
	if (communicator->members && wompi.local.node) {
		wompi_enter();
		wompi_unnumber(WOMPI_COMMUNICATORS, communicator->number);
		wompi_leave();
	}
	for (int rank = 0; communicator->members && rank < communicator->size; rank++)
		WEFT_LIST_FOR_EACH(link, &communicator->members[rank].early)
			free(WEFT_CONTAINER_OF(link, struct wompi_early, link));
	free(communicator->members);
	free(communicator->leaders);
}

void wompi_send_part(struct wompi_communicator *communicator, int rank, struct wompi_part *part, size_t len_bytes)
{
	struct wompi_member *member = &communicator->members[rank];
	bool is_sent;

	if (WEFT_UNLIKELY(!member->peer))
		member->peer = wompi_peer_of(&ompi_comm_peer_lookup(communicator->comm, rank)->super);
	part->header = (struct wompi_collective_header){.kind = WOMPI_COLLECTIVE,
							.communicator = member->number,
							.source = (uint32_t)communicator->rank};
	wompi_enter();
	is_sent = wompi_send_copy(member->peer, part, sizeof part->header + len_bytes, false);
	wompi_leave();
	if (WEFT_UNLIKELY(!is_sent))
		WOMPI_AWAIT(!member->peer->queues[WOMPI_ORDERED].copied_bytes);
}

static void take(struct wompi_communicator *communicator, const void *data, size_t len_bytes)
{
	communicator->was_truncated |= len_bytes > communicator->awaited.len_bytes;
	wompi_copy_bytes(communicator->awaited.to, data, MIN(len_bytes, communicator->awaited.len_bytes));
	communicator->awaited.to = NULL;
	/* Pairs with the load in wompi_receive_part. */
	atomic_store_explicit(&communicator->awaited.has_arrived, true, memory_order_release);
}

void wompi_receive_part(struct wompi_communicator *communicator, int rank, struct wompi_part *part, size_t len_bytes)
{
	struct weft_list *link;
	unsigned int spins = 0;

	wompi_enter();
	communicator->awaited.source = rank;
	communicator->awaited.to = part->data;
	communicator->awaited.len_bytes = len_bytes;
	atomic_store_explicit(&communicator->awaited.has_arrived, false, memory_order_relaxed);
	link = weft_list_pop_front(&communicator->members[rank].early);
	if (link) {
		struct wompi_early *early = WEFT_CONTAINER_OF(link, struct wompi_early, link);

		take(communicator, early->data, early->len_bytes);
		free(early);
	}
	wompi_leave();
	while (!atomic_load_explicit(&communicator->awaited.has_arrived, memory_order_acquire)) /* pairs with take */
		wompi_wait(&spins);
}

bool wompi_on_collective(const void *bytes, size_t len_bytes)
{
	struct wompi_communicator *communicator;
	struct wompi_collective_header header;
	struct wompi_early *early;

	if (len_bytes < sizeof header || len_bytes > sizeof(struct wompi_part))
		return false;
	memcpy(&header, bytes, sizeof header);
	bytes = (const char *)bytes + sizeof header;
	len_bytes -= sizeof header;
	communicator = wompi_numbered(WOMPI_COMMUNICATORS, header.communicator);
	if (!communicator || header.source >= (uint32_t)communicator->size)
		return false;
	if (communicator->awaited.to && communicator->awaited.source == (int)header.source) {
		take(communicator, bytes, len_bytes);
		return true;
	}
	early = wompi_allocate(sizeof *early + len_bytes);
	early->len_bytes = len_bytes;
	memcpy(early->data, bytes, len_bytes);
	weft_list_push_back(&communicator->members[header.source].early, &early->link);
	wompi.stored_bytes += sizeof *early + len_bytes;
	return true;
}
