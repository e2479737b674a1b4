/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The origin of an access. It flattens the target's datatype into runs of blocks, so that the target needs no datatypes and a
 * strided access takes as few packets as a contiguous one.
 */
#include "window.h"

#include <ompi/op/op.h>
#include <ompi/runtime/mpiruntime.h>

#define LOCAL_BYTES_MAX (1u << 20) /* in one system call */
#define BLOCKS_PER_STEP 64

/* One of the buffers of a call. */
struct wompi_operand {
	const void *data;
	int count;
	ompi_datatype_t *type; /* NULL: the call has none such */
};

struct wompi_call {
	enum wompi_window_type type;
	struct wompi_operand source, destination, target;
	int rank;
	ptrdiff_t displacement;
	ompi_op_t *op;
	ompi_request_t **request; /* NULL: it makes none */
};

/* A call on its way out, one message at a time. */
struct wompi_access {
	struct wompi_window *window;
	int rank;
	struct wompi_buffer *source; /* NULL: none */
	/* Of what it fetches, at most one: */
	struct wompi_buffer *destination; /* which is filled before the call returns */
	char *to;                         /* which replies fill */
	struct wompi_result *result;      /* the same, with a request or a datatype */
	size_t most_bytes;                /* at a time */
	size_t element_bytes;             /* which must not be split between messages */
	size_t len_bytes, sent_bytes, pending_bytes;
	struct wompi_window_header header;
	struct wompi_run runs[WOMPI_RUNS_MAX + WOMPI_ACCESS_BYTES / sizeof(struct wompi_run)]; /* and then the data */
	char staged[WOMPI_ACCESS_BYTES]; /* what it fetches within a host, unless that is a plain copy */
};

/* An access is too large for the stack of a user-level thread. Calls that overlap with the one that has this allocate theirs. */
static struct wompi_access reserved;
static atomic_flag is_reserved_taken = ATOMIC_FLAG_INIT;

static struct wompi_access *take_access(void)
{
	/* Pairs with release_access. */
	bool is_taken = atomic_flag_test_and_set_explicit(&is_reserved_taken, memory_order_acquire);
	struct wompi_access *access = is_taken ? malloc(sizeof *access) : &reserved;

	if (!access)
		wompi_abort("no memory for an access to a window");
	memset(access, 0, offsetof(struct wompi_access, runs)); /* the rest is too large to clear */
	return access;
}

static void release_access(struct wompi_access *access)
{
	if (access == &reserved)
		atomic_flag_clear_explicit(&is_reserved_taken, memory_order_release); /* pairs with take_access */
	else
		free(access);
}

static size_t data_bytes_of(const struct wompi_access *access)
{
	return access->source ? access->pending_bytes << (access->header.type == WOMPI_COMPARE_AND_SWAP) : 0;
}

static bool is_plain_copy(const struct wompi_access *access)
{
	return (access->header.type == WOMPI_PUT && access->source && !access->source->converted_type) ||
	       (access->header.type == WOMPI_GET && access->destination && !access->destination->converted_type);
}

static void execute_pending(struct wompi_access *access)
{
	struct wompi_window *window = access->window;
	bool is_plain = is_plain_copy(access), locks = !is_plain || window->flavor == MPI_WIN_FLAVOR_DYNAMIC;
	char *data = (char *)access->runs, *fetched = NULL;
	struct wompi_window_message message;

	message.header = access->header;
	message.header.source = (uint32_t)window->rank;
	memcpy(message.runs, access->runs, access->header.run_count * sizeof *access->runs);
	message.access_bytes = access->pending_bytes;
	message.data_bytes = data_bytes_of(access);
	if (access->source && is_plain)
		data = access->source->bytes + access->sent_bytes;
	else if (access->source)
		wompi_buffer_read(access->source, data, message.data_bytes);
	message.data = (const unsigned char *)data;
	if (access->destination)
		fetched = is_plain ? access->destination->bytes + access->sent_bytes : access->staged;
	wompi_enter();
	if (locks)
		wompi_local_begin(window, access->rank);
	if (!wompi_window_execute(window, access->rank, &message, fetched))
		wompi_abort("it cannot execute an access to a window");
	if (locks)
		wompi_local_end(window, access->rank, false);
	wompi_leave();
	if (fetched == access->staged)
		wompi_buffer_write(access->destination, fetched, access->pending_bytes);
}

static bool has_room(const struct wompi_window *window, const struct wompi_window_rank *target)
{
	return !target->peer ||
	       target->peer->queues[WOMPI_ORDERED].copied_bytes + target->fetch_bytes <= window->queued_bytes_max;
}

static void send_pending(struct wompi_access *access)
{
	struct wompi_window_rank *target = &access->window->ranks[access->rank];
	struct wompi_fetch *fetch = access->destination || access->to || access->result ? wompi_allocate(sizeof *fetch)
											: NULL;
	char *data = (char *)(access->runs + access->header.run_count);
	bool waits;

	if (access->source)
		wompi_buffer_read(access->source, data, data_bytes_of(access));
	wompi_enter();
	if (fetch) {
		fetch->to = access->destination ? data : access->to ? access->to + access->sent_bytes : NULL;
		fetch->len_bytes = access->pending_bytes;
		fetch->result = access->result;
		fetch->ends_result = access->result && access->sent_bytes + access->pending_bytes == access->len_bytes;
		target->fetch_bytes += sizeof *fetch + fetch->len_bytes;
		weft_list_push_back(&target->fetches, &fetch->link);
	}
	wompi_window_send(access->window, access->rank, &access->header,
			  (size_t)(data - (char *)&access->header) + data_bytes_of(access));
	waits = !has_room(access->window, target);
	wompi_leave();
	if (waits)
		WOMPI_AWAIT(has_room(access->window, target));
	if (!access->destination)
		return;
	WOMPI_AWAIT(target->confirmed >= access->header.sequence);
	wompi_buffer_write(access->destination, data, access->pending_bytes);
}

static void finish_pending(struct wompi_access *access)
{
	if (access->window->shared)
		execute_pending(access);
	else
		send_pending(access);
	access->sent_bytes += access->pending_bytes;
	access->pending_bytes = access->header.run_count = 0;
}

static void add_block(struct wompi_access *access, uint64_t offset_bytes, size_t len_bytes)
{
	while (len_bytes && access->sent_bytes < access->len_bytes) {
		size_t limit_bytes = MIN(access->most_bytes, access->len_bytes - access->sent_bytes);
		size_t piece_bytes = MIN(len_bytes, limit_bytes - access->pending_bytes);

		/* The last run only finishes an element, although its block may go on into the next one. */
		if (access->header.run_count == WOMPI_RUNS_MAX - 1)
			piece_bytes = MIN(piece_bytes,
					  access->element_bytes - access->pending_bytes % access->element_bytes);
		access->header.run_count = wompi_runs_add(access->runs, access->header.run_count, offset_bytes,
							  (uint32_t)piece_bytes);
		access->pending_bytes += piece_bytes;
		offset_bytes += piece_bytes;
		len_bytes -= piece_bytes;
		/* An element has at most two blocks. */
		if (access->pending_bytes == limit_bytes || (access->header.run_count >= WOMPI_RUNS_MAX - 1 &&
							     access->pending_bytes % access->element_bytes == 0))
			finish_pending(access);
	}
}

static void add_blocks(struct wompi_access *access, uint64_t offset_bytes, const struct wompi_operand *target)
{
	opal_convertor_t convertor;
	int is_done = 0;

	if (ompi_datatype_is_contiguous_memory_layout(target->type, target->count)) {
		add_block(access, offset_bytes + (uint64_t)target->type->super.true_lb, access->len_bytes);
		return;
	}
	OBJ_CONSTRUCT(&convertor, opal_convertor_t);
	opal_convertor_copy_and_prepare_for_send(ompi_mpi_local_convertor, &target->type->super, (size_t)target->count,
						 NULL, 0, &convertor);
	while (!is_done) {
		struct iovec blocks[BLOCKS_PER_STEP];
		uint32_t count = BLOCKS_PER_STEP;
		size_t len_bytes = 0;

		is_done = opal_convertor_raw(&convertor, blocks, &count, &len_bytes);
		for (uint32_t i = 0; i < count; i++)
			add_block(access, offset_bytes + (uintptr_t)blocks[i].iov_base, blocks[i].iov_len);
	}
	OBJ_DESTRUCT(&convertor);
	if (access->sent_bytes < access->len_bytes)
		wompi_abort("Open MPI cannot list the blocks of a datatype");
}

/* ---- results and requests ---- */

static int free_request(ompi_request_t **request)
{
	if (!REQUEST_COMPLETE(*request))
		return MPI_ERR_REQUEST;
	OMPI_REQUEST_FINI(*request);
	OBJ_RELEASE(*request);
	*request = MPI_REQUEST_NULL;
	return MPI_SUCCESS;
}

static void end_result(struct wompi_task *task)
{
	struct wompi_result *result = WEFT_CONTAINER_OF(task, struct wompi_result, task);

	wompi_buffer_close(&result->buffer);
	if (result->request)
		ompi_request_complete(result->request, true);
	free(result);
}

static void open_destination(struct wompi_access *access, const struct wompi_call *call, ompi_win_t *win)
{
	const struct wompi_operand *to = &call->destination;
	struct wompi_result *result;

	if (!call->request && ompi_datatype_is_contiguous_memory_layout(to->type, to->count)) {
		access->to = (char *)((uintptr_t)to->data + (uintptr_t)to->type->super.true_lb);
		return;
	}
	access->result = result = wompi_allocate(sizeof *result);
	wompi_buffer_open(&result->buffer, to->data, to->count, to->type, false);
	result->task.run = end_result;
	if (!call->request)
		return;
	*call->request = result->request = OBJ_NEW(ompi_request_t);
	if (!result->request)
		wompi_abort("no memory for a request");
	OMPI_REQUEST_INIT(result->request, false);
	result->request->req_type = OMPI_REQUEST_WIN;
	result->request->req_state = OMPI_REQUEST_ACTIVE;
	result->request->req_status = ompi_request_empty.req_status;
	result->request->req_free = free_request;
	result->request->req_mpi_object.win = win;
}

/* ---- calls ---- */

static size_t bytes_of(const struct wompi_operand *operand)
{
	return operand->type ? operand->type->super.size * (size_t)operand->count : SIZE_MAX;
}

/* The target checks each block too, but can only end the job. */
static bool is_in_range(const struct wompi_window *window, const struct wompi_call *call, ptrdiff_t offset_bytes)
{
	const opal_datatype_t *type = &call->target.type->super;
	ptrdiff_t last_bytes = (type->ub - type->lb) * (call->target.count - 1);

	return window->flavor == MPI_WIN_FLAVOR_DYNAMIC ||
	       (offset_bytes + type->true_lb + MIN(last_bytes, 0) >= 0 &&
		(uint64_t)(offset_bytes + type->true_ub + MAX(last_bytes, 0)) <=
			window->ranks[call->rank].info.size_bytes);
}

static int describe(struct wompi_access *access, const struct wompi_call *call)
{
	ompi_datatype_t *element = call->type == WOMPI_PUT || call->type == WOMPI_GET
					   ? NULL
					   : ompi_datatype_get_single_predefined_type_from_args(call->target.type);
	int operation = wompi_operation_number(call->op);

	if (operation < 0)
		return MPI_ERR_OP;
	if (call->op != MPI_REPLACE && call->op != MPI_NO_OP && !(element && wompi_can_reduce(call->op, element)))
		return element ? MPI_ERR_OP : MPI_ERR_TYPE;
	element = element ?: MPI_BYTE;
	access->element_bytes = element->super.size;
	access->header = (struct wompi_window_header){.type = (uint8_t)call->type,
						      .operation = (uint8_t)operation,
						      .element = (uint8_t)element->id};
	return access->len_bytes % access->element_bytes ? MPI_ERR_TYPE : MPI_SUCCESS;
}

static int issue_with(struct wompi_access *access, ompi_win_t *win, const struct wompi_call *call)
{
	struct wompi_window *window = wompi_window_of(win);
	ptrdiff_t offset_bytes = call->displacement * window->ranks[call->rank].info.unit_bytes;
	struct wompi_buffer source, destination;
	int error;

	access->window = window;
	access->rank = call->rank;
	access->len_bytes = MIN(bytes_of(&call->target), MIN(bytes_of(&call->source), bytes_of(&call->destination)));
	if (call->request)
		*call->request = &ompi_request_empty;
	if (!access->len_bytes)
		return MPI_SUCCESS;
	if (access->len_bytes == bytes_of(&call->target) && !is_in_range(window, call, offset_bytes))
		return MPI_ERR_RMA_RANGE;
	error = describe(access, call) ?: wompi_window_prepare(window, call->rank);
	if (error)
		return error;
	if (call->source.type) {
		wompi_buffer_open(&source, call->source.data, call->source.count, call->source.type, true);
		access->source = &source;
	}
	/* The progress thread, which may receive a reply, cannot write to a device. */
	if (call->destination.type && (window->shared || wompi_is_on_device(call->destination.data))) {
		wompi_buffer_open(&destination, call->destination.data, call->destination.count, call->destination.type,
				  false);
		access->destination = &destination;
	} else if (call->destination.type) {
		open_destination(access, call, win);
	}
	access->most_bytes = window->shared && is_plain_copy(access)
				     ? LOCAL_BYTES_MAX
				     : WOMPI_ACCESS_BYTES - WOMPI_ACCESS_BYTES % access->element_bytes;
	add_blocks(access, (uint64_t)offset_bytes, &call->target);
	if (call->source.type)
		wompi_buffer_close(&source);
	if (access->destination)
		wompi_buffer_close(&destination);
	return MPI_SUCCESS;
}

static int issue(ompi_win_t *win, const struct wompi_call *call)
{
	struct wompi_access *access = take_access();
	int error = issue_with(access, win, call);

	release_access(access);
	return error;
}

static int request_put(const void *data, int count, ompi_datatype_t *type, int rank, ptrdiff_t at, int target_count,
		       ompi_datatype_t *target_type, ompi_win_t *win, ompi_request_t **request)
{
	return issue(win, &(struct wompi_call){WOMPI_PUT,
					       {data, count, type},
					       {0},
					       {NULL, target_count, target_type},
					       rank,
					       at,
					       MPI_REPLACE,
					       request});
}

static int request_get(void *data, int count, ompi_datatype_t *type, int rank, ptrdiff_t at, int target_count,
		       ompi_datatype_t *target_type, ompi_win_t *win, ompi_request_t **request)
{
	return issue(win, &(struct wompi_call){WOMPI_GET,
					       {0},
					       {data, count, type},
					       {NULL, target_count, target_type},
					       rank,
					       at,
					       MPI_NO_OP,
					       request});
}

static int request_accumulate(const void *data, int count, ompi_datatype_t *type, int rank, ptrdiff_t at,
			      int target_count, ompi_datatype_t *target_type, ompi_op_t *op, ompi_win_t *win,
			      ompi_request_t **request)
{
	return issue(win, &(struct wompi_call){WOMPI_ACCUMULATE,
					       {data, count, type},
					       {0},
					       {NULL, target_count, target_type},
					       rank,
					       at,
					       op,
					       request});
}

static int request_get_accumulate(const void *data, int count, ompi_datatype_t *type, void *result, int result_count,
				  ompi_datatype_t *result_type, int rank, ptrdiff_t at, int target_count,
				  ompi_datatype_t *target_type, ompi_op_t *op, ompi_win_t *win,
				  ompi_request_t **request)
{
	return issue(win, &(struct wompi_call){WOMPI_GET_ACCUMULATE,
					       {data, count, op == MPI_NO_OP ? NULL : type},
					       {result, result_count, result_type},
					       {NULL, target_count, target_type},
					       rank,
					       at,
					       op,
					       request});
}

static int put(const void *data, int count, ompi_datatype_t *type, int rank, ptrdiff_t at, int target_count,
	       ompi_datatype_t *target_type, ompi_win_t *win)
{
	return request_put(data, count, type, rank, at, target_count, target_type, win, NULL);
}

static int get(void *data, int count, ompi_datatype_t *type, int rank, ptrdiff_t at, int target_count,
	       ompi_datatype_t *target_type, ompi_win_t *win)
{
	return request_get(data, count, type, rank, at, target_count, target_type, win, NULL);
}

static int accumulate(const void *data, int count, ompi_datatype_t *type, int rank, ptrdiff_t at, int target_count,
		      ompi_datatype_t *target_type, ompi_op_t *op, ompi_win_t *win)
{
	return request_accumulate(data, count, type, rank, at, target_count, target_type, op, win, NULL);
}

static int get_accumulate(const void *data, int count, ompi_datatype_t *type, void *result, int result_count,
			  ompi_datatype_t *result_type, int rank, ptrdiff_t at, int target_count,
			  ompi_datatype_t *target_type, ompi_op_t *op, ompi_win_t *win)
{
	return request_get_accumulate(data, count, type, result, result_count, result_type, rank, at, target_count,
				      target_type, op, win, NULL);
}

static int fetch_and_op(const void *data, void *result, ompi_datatype_t *type, int rank, ptrdiff_t at, ompi_op_t *op,
			ompi_win_t *win)
{
	return get_accumulate(data, 1, type, result, 1, type, rank, at, 1, type, op, win);
}

static int compare_and_swap(const void *data, const void *expected, void *result, ompi_datatype_t *type, int rank,
			    ptrdiff_t at, ompi_win_t *win)
{
	size_t size_bytes = type->super.size;
	char both[2 * 16];

	if (2 * size_bytes > sizeof both || !ompi_datatype_is_predefined(type) ||
	    !ompi_datatype_is_contiguous_memory_layout(type, 1))
		return MPI_ERR_TYPE;
	for (size_t i = 0; i < 2; i++) {
		struct wompi_buffer operand;

		wompi_buffer_open(&operand, i ? expected : data, 1, type, true);
		wompi_buffer_read(&operand, both + i * size_bytes, size_bytes);
		wompi_buffer_close(&operand);
	}
	return issue(win, &(struct wompi_call){WOMPI_COMPARE_AND_SWAP,
					       {both, 1, type},
					       {result, 1, type},
					       {NULL, 1, type},
					       rank,
					       at,
					       MPI_REPLACE,
					       NULL});
}

void wompi_window_set_access_calls(ompi_osc_base_module_t *module)
{
	module->osc_put = put;
	module->osc_get = get;
	module->osc_accumulate = accumulate;
	module->osc_compare_and_swap = compare_and_swap;
	module->osc_fetch_and_op = fetch_and_op;
	module->osc_get_accumulate = get_accumulate;
	module->osc_rput = request_put;
	module->osc_rget = request_get;
	module->osc_raccumulate = request_accumulate;
	module->osc_rget_accumulate = request_get_accumulate;
}
