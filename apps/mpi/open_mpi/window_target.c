/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A window's incoming messages: accesses to its memory, its lock, and the answers to this rank's own messages.
 */
#include "window.h"

#include <ompi/datatype/ompi_datatype_internal.h>
#include <ompi/op/op.h>

#define BLOCKS_PER_COPY 256
#define PAIR_BYTES_MAX 32 /* MPI_LONG_DOUBLE_INT */

static ompi_op_t *const operations[] = {MPI_NO_OP, MPI_REPLACE, MPI_SUM,  MPI_PROD, MPI_MAX,  MPI_MIN,    MPI_LAND,
					MPI_LOR,   MPI_LXOR,    MPI_BAND, MPI_BOR,  MPI_BXOR, MPI_MAXLOC, MPI_MINLOC};
#define OPERATION_COUNT (int)(sizeof operations / sizeof(ompi_op_t *))

/* Room for the one access that is executed at a time. */
static struct {
	struct wompi_window_header header;
	char data[WOMPI_ACCESS_BYTES];
} reply;
static _Alignas(64) char values[WOMPI_ACCESS_BYTES], operands[WOMPI_ACCESS_BYTES];

int wompi_operation_number(const ompi_op_t *op)
{
	for (int i = 0; i < OPERATION_COUNT; i++)
		if (operations[i] == op)
			return i;
	return -1;
}

void wompi_window_deliver(struct wompi_window *window, int rank, struct wompi_window_header *header, size_t len_bytes)
{
	bool may_hold = header->type < WOMPI_FLUSH || header->type == WOMPI_REPLY;

	header->kind = WOMPI_WINDOW;
	header->window = window->ranks[rank].info.number;
	header->source = (uint32_t)window->rank;
	if (rank != window->rank)
		wompi_send_copy(window->ranks[rank].peer, header, len_bytes, may_hold);
	else if (!wompi_on_window(NULL, header, len_bytes))
		wompi_abort("it cannot execute an access to its own window");
}

static void answer(struct wompi_window *window, const struct wompi_window_header *request, size_t len_bytes)
{
	reply.header = (struct wompi_window_header){.type = WOMPI_REPLY, .sequence = request->sequence};
	wompi_window_deliver(window, (int)request->source, &reply.header, sizeof reply.header + len_bytes);
}

/* ---- memory ---- */

/* A block may span regions that touch. */
static bool is_attached(const struct wompi_window_rank *target, uintptr_t begin, uintptr_t end)
{
	size_t low = 0, high = target->attached_count;

	while (low < high) {
		size_t middle = (low + high) / 2;

		if (target->attached[middle].begin <= begin)
			low = middle + 1;
		else
			high = middle;
	}
	while (low > 1 && target->attached[low - 1].end <= begin) /* an empty region may hide the one before */
		low--;
	for (size_t at = low - !!low; at < target->attached_count && target->attached[at].begin <= begin && begin < end;
	     at++)
		begin = MAX(begin, target->attached[at].end);
	return begin >= end;
}

static char *block_at(const struct wompi_window *window, int rank, const struct wompi_window_message *message,
		      uint64_t offset_bytes, size_t len_bytes)
{
	uint64_t end_bytes = offset_bytes + len_bytes;

	if (end_bytes < offset_bytes ||
	    (window->flavor == MPI_WIN_FLAVOR_DYNAMIC ? !is_attached(&window->ranks[rank], offset_bytes, end_bytes)
						      : end_bytes > window->ranks[rank].info.size_bytes))
		wompi_abort("rank %u of a window accesses %zu bytes at %#jx, outside its memory",
			    message->header.source, len_bytes, (uintmax_t)offset_bytes);
	return (char *)(uintptr_t)(window->ranks[rank].info.address + offset_bytes);
}

/* Copies the message's blocks out of the window to `to`, or else into it from `from`. */
static void copy_blocks(const struct wompi_window *window, int rank, const struct wompi_window_message *message,
			char *to, const void *from)
{
	struct iovec blocks[BLOCKS_PER_COPY];
	char *ours = to ?: (char *)from;
	size_t at = 0, copied_bytes = 0, count = 0;

	for (const struct wompi_run *run = message->runs; run < message->runs + message->header.run_count; run++)
		for (uint64_t i = 0; i < run->count; i++, at += run->block_bytes) {
			char *block = block_at(window, rank, message,
					       run->offset_bytes + i * (uint64_t)run->stride_bytes, run->block_bytes);
			size_t end_bytes = at + run->block_bytes;

			if (rank == window->rank) {
				memmove(to ? ours + at : block, to ? block : ours + at, run->block_bytes);
				continue;
			}
			blocks[count++] = (struct iovec){block, run->block_bytes};
			if (count < BLOCKS_PER_COPY && end_bytes < message->access_bytes)
				continue;
			wompi_local_copy(window, rank, (struct iovec){ours + copied_bytes, end_bytes - copied_bytes},
					 blocks, count, !to);
			copied_bytes = end_bytes;
			count = 0;
		}
}

/* The pairs of MPI_MAXLOC travel without their padding. The index follows the value, at a multiple of its own size. */
static void reduce_padded_pair(ompi_op_t *op, ompi_datatype_t *type, const char *operand, char *value)
{
	size_t value_bytes = type->super.size - sizeof(int), index_at = MAX(value_bytes, sizeof(int));
	_Alignas(16) char in[PAIR_BYTES_MAX] = "", out[PAIR_BYTES_MAX] = "";

	memcpy(in, operand, value_bytes);
	memcpy(in + index_at, operand + value_bytes, sizeof(int));
	memcpy(out, value, value_bytes);
	memcpy(out + index_at, value + value_bytes, sizeof(int));
	ompi_op_reduce(op, in, out, 1, type);
	memcpy(value, out, value_bytes);
	memcpy(value + value_bytes, out + index_at, sizeof(int));
}

static bool accumulate(struct wompi_window *window, int rank, const struct wompi_window_message *message, ompi_op_t *op,
		       const char *old)
{
	uint8_t element = message->header.element;
	ompi_datatype_t *type = element < OMPI_DATATYPE_MPI_MAX_PREDEFINED
					? (void *)ompi_datatype_basicDatatypes[element]
					: NULL;
	size_t len_bytes = message->access_bytes, size_bytes = type ? type->super.size : 0;

	if (!size_bytes || len_bytes % size_bytes || !wompi_can_reduce(op, type))
		return false;
	memcpy(values, old, len_bytes);
	memcpy(operands, message->data, len_bytes);
	if (size_bytes == (size_t)(type->super.ub - type->super.lb))
		ompi_op_reduce(op, operands, values, (int)(len_bytes / size_bytes), type);
	else
		for (size_t at = 0; at < len_bytes; at += size_bytes)
			reduce_padded_pair(op, type, operands + at, values + at);
	copy_blocks(window, rank, message, NULL, values);
	return true;
}

bool wompi_can_reduce(const ompi_op_t *op, const ompi_datatype_t *type)
{
	return ompi_op_ddt_map[type->id] >= 0 && op->o_func.intrinsic.fns[ompi_op_ddt_map[type->id]];
}

bool wompi_window_execute(struct wompi_window *window, int rank, const struct wompi_window_message *message,
			  char *fetched)
{
	const struct wompi_window_header *header = &message->header;
	ompi_op_t *op = header->operation < OPERATION_COUNT ? operations[header->operation] : NULL;
	char *old = fetched ?: reply.data;

	if (!op || (op != MPI_NO_OP && !message->data_bytes))
		return false;
	if (fetched || op != MPI_REPLACE)
		copy_blocks(window, rank, message, old, NULL);
	if (header->type == WOMPI_COMPARE_AND_SWAP &&
	    memcmp(old, message->data + message->access_bytes, message->access_bytes) != 0)
		op = MPI_NO_OP;
	if (op == MPI_REPLACE)
		copy_blocks(window, rank, message, NULL, message->data);
	return op == MPI_REPLACE || op == MPI_NO_OP || accumulate(window, rank, message, op, old);
}

static bool on_access(struct wompi_window *window, const struct wompi_window_message *message)
{
	const struct wompi_window_header *header = &message->header;
	bool fetches = header->type != WOMPI_PUT && header->type != WOMPI_ACCUMULATE;

	if (!wompi_window_execute(window, window->rank, message, fetches ? reply.data : NULL))
		return false;
	if (fetches)
		answer(window, header, message->access_bytes);
	return true;
}

/* ---- the lock ---- */

/* Readers overtake a waiting writer, as in Open MPI's own components: two of them may be waiting for each other. */
static void grant_locks(struct wompi_window *window)
{
	WEFT_LIST_FOR_EACH(link, &window->waiters) {
		struct wompi_window_rank *origin = WEFT_CONTAINER_OF(link, struct wompi_window_rank, in_waiters);
		struct wompi_window_header grant = {.type = WOMPI_GRANT};

		if (window->holder_count < 0)
			return;
		if (origin->wants_exclusive && window->holder_count)
			continue;
		window->holder_count += origin->wants_exclusive ? -1 : 1;
		origin->holds_lock = true;
		weft_list_remove(link);
		wompi_window_deliver(window, (int)(origin - window->ranks), &grant, sizeof grant);
	}
}

static bool on_lock(struct wompi_window *window, struct wompi_window_rank *origin,
		    const struct wompi_window_header *header)
{
	if (origin->holds_lock != (header->type == WOMPI_UNLOCK) || !weft_list_empty(&origin->in_waiters))
		return false;
	if (header->type == WOMPI_UNLOCK) {
		origin->holds_lock = false;
		window->holder_count += origin->wants_exclusive ? 1 : -1;
		answer(window, header, 0);
	} else {
		origin->wants_exclusive = header->type == WOMPI_LOCK_EXCLUSIVE;
		weft_list_push_back(&window->waiters, &origin->in_waiters);
	}
	grant_locks(window);
	return true;
}

/* ---- answers ---- */

static bool on_reply(struct wompi_window_rank *target, const struct wompi_window_message *message)
{
	struct wompi_fetch *fetch = WEFT_CONTAINER_OF(target->fetches.next, struct wompi_fetch, link);

	target->confirmed = message->header.sequence;
	if (!message->data_bytes)
		return true;
	if (weft_list_empty(&target->fetches) || fetch->len_bytes != message->data_bytes)
		return false;
	if (fetch->to)
		memcpy(fetch->to, message->data, fetch->len_bytes);
	else
		wompi_buffer_write(&fetch->result->buffer, message->data, fetch->len_bytes);
	if (fetch->ends_result)
		wompi_post(&fetch->result->task, fetch->result->task.run);
	target->fetch_bytes -= sizeof *fetch + fetch->len_bytes;
	weft_list_remove(&fetch->link);
	free(fetch);
	return true;
}

bool wompi_on_window(struct wompi_peer *peer, const void *bytes, size_t len_bytes)
{
	struct wompi_window_message message;
	struct wompi_window_rank *source;
	struct wompi_window *window;

	if (!wompi_window_decode(bytes, len_bytes, &message))
		return false;
	window = wompi_numbered(WOMPI_WINDOWS, message.header.window);
	if (!window || message.header.source >= (uint32_t)window->size)
		return false;
	source = &window->ranks[message.header.source];
	if (!peer != (message.header.source == (uint32_t)window->rank) || (source->peer && source->peer != peer))
		return false;
	source->peer = peer;
	switch (message.header.type) {
	case WOMPI_FLUSH:
		answer(window, &message.header, 0);
		return true;
	case WOMPI_LOCK_SHARED:
	case WOMPI_LOCK_EXCLUSIVE:
	case WOMPI_UNLOCK:
		return on_lock(window, source, &message.header);
	case WOMPI_POST:
		source->posts++;
		return true;
	case WOMPI_COMPLETE:
		window->completed_count++;
		return true;
	case WOMPI_GRANT:
		source->lock = WOMPI_LOCK_HELD;
		return true;
	case WOMPI_REPLY:
		return on_reply(source, &message);
	default:
		return on_access(window, &message);
	}
}
