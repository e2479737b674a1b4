/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The collective component: barrier, and small broadcasts and reductions. They combine the ranks of each host first, so that one
 * rank for each host uses the network. A large allreduce uses ring.c. The rest, and operations that the program
 * defines, go to the component below.
 */
#include "communicator.h"
#include "datatype.h"
#include "device.h"
#include "ring.h"

#include <ompi/mca/coll/coll.h>
#include <ompi/op/op.h>

#define SMALL_BYTES_MAX 8192
#define SEGMENT_BYTES_MIN 1024
#define SEGMENT_BYTES_MAX ((size_t)1 << 30)

extern WOMPI_EXPORT const mca_coll_base_component_t mca_coll_weft_component;

static struct {
	int priority;
	size_t small_bytes, ring_bytes, segment_bytes;
	bool has_users_choice; /* among Open MPI's algorithms */
} settings;

struct wompi_part {
	_Alignas(16) char data[SMALL_BYTES_MAX];
};

enum wompi_module_state { MODULE_UNUSED, MODULE_OPENING, MODULE_OPEN, MODULE_DECLINED };

struct wompi_module {
	mca_coll_base_module_t base;
	enum wompi_module_state state;
	struct wompi_communicator communicator;
	mca_coll_base_module_allreduce_fn_t allreduce;
	mca_coll_base_module_barrier_fn_t barrier;
	mca_coll_base_module_bcast_fn_t bcast;
	mca_coll_base_module_reduce_fn_t reduce;
	mca_coll_base_module_t *allreduce_module, *barrier_module, *bcast_module, *reduce_module;
};

/* One call. */
struct wompi_collective {
	struct wompi_communicator *communicator;
	struct wompi_part *mine, *theirs;
	size_t len_bytes;
	ompi_op_t *op; /* NULL: nothing to combine */
	ompi_datatype_t *type;
	int count, error;
};

/* The ranks that take part in one stage: this host's, or one for each host. */
struct wompi_stage {
	const int *ranks;
	int count, index;
	int root_index, root; /* which stands in for ranks[root_index] */
};

/* ---- algorithms ---- */

/* distance counts from the root. */
static int rank_at(const struct wompi_stage *stage, int distance)
{
	return distance ? stage->ranks[(stage->root_index + distance) % stage->count] : stage->root;
}

static int own_distance(const struct wompi_stage *stage)
{
	return stage->index - stage->root_index + (stage->index < stage->root_index ? stage->count : 0);
}

static void send_to(struct wompi_collective *call, int rank)
{
	call->error = wompi_send(call->communicator, rank, call->mine, call->len_bytes) ?: call->error;
}

/* Open MPI lets the root of a broadcast send less than the others expect, and leaves the rest of their buffers alone. */
static void receive_from(struct wompi_collective *call, int rank, struct wompi_part *part)
{
	call->error = wompi_receive(call->communicator, rank, part, &call->len_bytes) ?: call->error;
}

/* Both ranks of a pair put the operands in the same order, so that even NaNs and signed zeros come out the same. */
static void combine(struct wompi_collective *call, bool is_second)
{
	struct wompi_part *theirs = call->theirs;

	if (!is_second) {
		call->theirs = call->mine;
		call->mine = theirs;
	}
	if (call->op)
		ompi_op_reduce(call->op, call->theirs->data, call->mine->data, call->count, call->type);
}

static void combine_with(struct wompi_collective *call, int rank)
{
	receive_from(call, rank, call->theirs);
	combine(call, false);
}

/* These two use a binomial tree. */
static void reduce_to_root(struct wompi_collective *call, const struct wompi_stage *stage)
{
	int distance = own_distance(stage), bit = 1;

	for (; !(distance & bit) && bit < stage->count; bit *= 2)
		if (distance + bit < stage->count)
			combine_with(call, rank_at(stage, distance + bit));
	if (distance)
		send_to(call, rank_at(stage, distance - bit));
}

static void spread_from_root(struct wompi_collective *call, const struct wompi_stage *stage)
{
	int distance = own_distance(stage), bit = 1;

	while (!(distance & bit) && bit < stage->count)
		bit *= 2;
	if (distance)
		receive_from(call, rank_at(stage, distance - bit), call->mine);
	while ((bit /= 2))
		if (distance + bit < stage->count)
			send_to(call, rank_at(stage, distance + bit));
}

/* Recursive doubling. Each rank beyond the largest power of two hands its part to one within. */
static void reduce_to_all(struct wompi_collective *call, const int *ranks, int count, int index)
{
	int core = 1 << (31 - __builtin_clz((unsigned int)count));

	if (index >= core) {
		send_to(call, ranks[index - core]);
		receive_from(call, ranks[index - core], call->mine);
		return;
	}
	if (index + core < count)
		combine_with(call, ranks[index + core]);
	for (int bit = 1; bit < core; bit *= 2) {
		int other = ranks[index ^ bit];

		call->error = wompi_exchange(call->communicator, other, call->mine, call->len_bytes, other,
					     call->theirs, call->len_bytes)
				      ?: call->error;
		combine(call, index & bit);
	}
	if (index + core < count)
		send_to(call, ranks[index + core]);
}

/* The root speaks for its host, and the first rank for each other host. */
static struct wompi_stage within_host(const struct wompi_communicator *communicator, int root)
{
	const struct wompi_member *self = &communicator->members[communicator->rank],
				  *top = &communicator->members[root];
	int root_index = top->host == self->host ? top->local_index : 0;

	return (struct wompi_stage){communicator->locals, communicator->local_count, self->local_index, root_index,
				    communicator->locals[root_index]};
}

static struct wompi_stage between_hosts(const struct wompi_communicator *communicator, int root)
{
	return (struct wompi_stage){communicator->leaders, communicator->host_count,
				    communicator->members[communicator->rank].host, communicator->members[root].host,
				    root};
}

static void run_allreduce(struct wompi_collective *call)
{
	const struct wompi_communicator *communicator = call->communicator;
	struct wompi_stage host = within_host(communicator, 0);

	if (communicator->host_count == 1) {
		reduce_to_all(call, host.ranks, host.count, host.index);
		return;
	}
	reduce_to_root(call, &host);
	if (host.root == communicator->rank)
		reduce_to_all(call, communicator->leaders, communicator->host_count,
			      communicator->members[host.root].host);
	spread_from_root(call, &host);
}

/* ---- Open MPI's calls. Each rank must come to the same choice of component ---- */

static struct wompi_module *module_of(mca_coll_base_module_t *base)
{
	return WEFT_CONTAINER_OF(base, struct wompi_module, base);
}

/*
 * Opens the communicator at its first use. That takes an allgather, which may itself broadcast. A rank does not know whether
 * another's buffer is on a device, so one rank with a device leaves all calls to Open MPI.
 */
static bool is_open(struct wompi_module *module, ompi_communicator_t *comm)
{
	if (WEFT_UNLIKELY(module->state == MODULE_UNUSED)) {
		module->state = MODULE_OPENING;
		if (wompi_communicator_open(&module->communicator, comm,
					    settings.has_users_choice || wompi_has_devices(),
					    (struct wompi_limits){settings.small_bytes, settings.ring_bytes,
								  settings.segment_bytes}))
			wompi_abort("the ranks of a communicator cannot exchange their hosts");
		module->state = module->communicator.is_declined ? MODULE_DECLINED : MODULE_OPEN;
	}
	return module->state == MODULE_OPEN;
}

static bool spans_hosts(struct wompi_module *module, ompi_communicator_t *comm)
{
	return is_open(module, comm) && module->communicator.host_count > 1;
}

static bool is_plain_reduction(int count, ompi_datatype_t *type, ompi_op_t *op)
{
	return ompi_op_is_intrinsic(op) && ompi_datatype_is_predefined(type) &&
	       type->super.size == (size_t)(type->super.ub - type->super.lb) && count > 0;
}

static bool is_small_reduction(int count, ompi_datatype_t *type, ompi_op_t *op)
{
	return is_plain_reduction(count, type, op) && type->super.size * (size_t)count <= settings.small_bytes;
}

static WOMPI_RARE int allreduce_large(const void *in, void *out, int count, ompi_datatype_t *type, ompi_op_t *op,
				      ompi_communicator_t *comm, struct wompi_module *module)
{
	if (!is_plain_reduction(count, type, op) ||
	    type->super.size * (size_t)count / (size_t)ompi_comm_size(comm) < settings.ring_bytes ||
	    !is_open(module, comm))
		return module->allreduce(in, out, count, type, op, comm, module->allreduce_module);
	return wompi_ring_allreduce(&module->communicator, in == MPI_IN_PLACE ? out : in, out, (size_t)count, type, op);
}

static int barrier(ompi_communicator_t *comm, mca_coll_base_module_t *base)
{
	struct wompi_module *module = module_of(base);
	struct wompi_part part;
	struct wompi_collective call = {.communicator = &module->communicator, .mine = &part, .theirs = &part};

	if (!spans_hosts(module, comm))
		return module->barrier(comm, module->barrier_module);
	run_allreduce(&call);
	return call.error;
}

static __attribute__((flatten)) int allreduce(const void *in, void *out, int count, ompi_datatype_t *type,
					      ompi_op_t *op, ompi_communicator_t *comm, mca_coll_base_module_t *base)
{
	struct wompi_module *module = module_of(base);
	struct wompi_part parts[2];
	struct wompi_collective call = {&module->communicator,
					parts,
					parts + 1,
					type->super.size * (size_t)count,
					op,
					type,
					count,
					MPI_SUCCESS};

	if (!is_small_reduction(count, type, op) || !is_open(module, comm))
		return allreduce_large(in, out, count, type, op, comm, module);
	memcpy(call.mine->data, in == MPI_IN_PLACE ? out : in, call.len_bytes);
	run_allreduce(&call);
	memcpy(out, call.mine->data, call.len_bytes);
	return call.error;
}

static int reduce(const void *in, void *out, int count, ompi_datatype_t *type, ompi_op_t *op, int root,
		  ompi_communicator_t *comm, mca_coll_base_module_t *base)
{
	struct wompi_module *module = module_of(base);
	struct wompi_part parts[2];
	struct wompi_collective call = {&module->communicator,
					parts,
					parts + 1,
					type->super.size * (size_t)count,
					op,
					type,
					count,
					MPI_SUCCESS};
	struct wompi_stage host, hosts;

	if (!is_small_reduction(count, type, op) || !spans_hosts(module, comm))
		return module->reduce(in, out, count, type, op, root, comm, module->reduce_module);
	host = within_host(call.communicator, root);
	hosts = between_hosts(call.communicator, root);
	memcpy(call.mine->data, in == MPI_IN_PLACE ? out : in, call.len_bytes);
	reduce_to_root(&call, &host);
	if (host.root == call.communicator->rank)
		reduce_to_root(&call, &hosts);
	if (root == call.communicator->rank)
		memcpy(out, call.mine->data, call.len_bytes);
	return call.error;
}

/* As bytes, because the components below cut a message by elements, which goes wrong if the ranks' datatypes differ. */
static int bcast_below(struct wompi_module *module, void *data, int count, ompi_datatype_t *type, int root,
		       ompi_communicator_t *comm)
{
	bool is_root = root == ompi_comm_rank(comm);
	size_t left_bytes = type->super.size * (size_t)count;
	struct wompi_buffer buffer;
	int error = MPI_SUCCESS;
	char *packed;

	wompi_buffer_open(&buffer, data, count, type, is_root);
	packed = buffer.converted_type ? wompi_allocate(MIN(left_bytes, settings.segment_bytes)) : NULL;
	for (size_t at = 0, len_bytes; left_bytes && !error; at += len_bytes, left_bytes -= len_bytes) {
		len_bytes = MIN(left_bytes, settings.segment_bytes);
		if (packed && is_root)
			wompi_buffer_read(&buffer, packed, len_bytes);
		error = module->bcast(packed ?: buffer.bytes + at, (int)len_bytes, MPI_BYTE, root, comm,
				      module->bcast_module);
		if (packed && !is_root && !error)
			wompi_buffer_write(&buffer, packed, len_bytes);
	}
	free(packed);
	wompi_buffer_close(&buffer);
	return error;
}

static int bcast(void *data, int count, ompi_datatype_t *type, int root, ompi_communicator_t *comm,
		 mca_coll_base_module_t *base)
{
	struct wompi_module *module = module_of(base);
	struct wompi_part part;
	struct wompi_collective call = {.communicator = &module->communicator,
					.mine = &part,
					.len_bytes = type->super.size * (size_t)count};
	bool is_root = root == ompi_comm_rank(comm);
	struct wompi_stage host, hosts;
	struct wompi_buffer buffer;

	if (!call.len_bytes) /* other ranks may have given a count of 0, and do not get here */
		return MPI_SUCCESS;
	if (!is_open(module, comm))
		return module->bcast(data, count, type, root, comm, module->bcast_module);
	if (call.len_bytes > settings.small_bytes || !spans_hosts(module, comm))
		return bcast_below(module, data, count, type, root, comm);
	host = within_host(call.communicator, root);
	hosts = between_hosts(call.communicator, root);
	wompi_buffer_open(&buffer, data, count, type, is_root);
	if (is_root)
		wompi_buffer_read(&buffer, part.data, call.len_bytes);
	if (host.root == call.communicator->rank)
		spread_from_root(&call, &hosts);
	spread_from_root(&call, &host);
	if (!is_root)
		wompi_buffer_write(&buffer, part.data, call.len_bytes);
	wompi_buffer_close(&buffer);
	return call.error;
}

/* ---- the component ---- */

static void construct(struct wompi_module *module)
{
	memset((char *)module + sizeof module->base, 0, sizeof *module - sizeof module->base);
}

static void destruct(struct wompi_module *module)
{
	wompi_communicator_close(&module->communicator);
	if (!module->barrier_module)
		return;
	OBJ_RELEASE(module->allreduce_module);
	OBJ_RELEASE(module->barrier_module);
	OBJ_RELEASE(module->bcast_module);
	OBJ_RELEASE(module->reduce_module);
}

typedef struct wompi_module wompi_module_t; /* Open MPI's class macros need one word */
static OBJ_CLASS_INSTANCE(wompi_module_t, mca_coll_base_module_t, construct, destruct);

#define KEEP_FALLBACK(name)                                          \
	do {                                                         \
		module->name = below->coll_##name;                   \
		module->name##_module = below->coll_##name##_module; \
		OBJ_RETAIN(module->name##_module);                   \
	} while (0)

static int enable(mca_coll_base_module_t *base, ompi_communicator_t *comm)
{
	const mca_coll_base_comm_coll_t *below = comm->c_coll;
	struct wompi_module *module = module_of(base);

	if (!below->coll_allreduce || !below->coll_barrier || !below->coll_bcast || !below->coll_reduce)
		return OMPI_ERR_NOT_FOUND;
	KEEP_FALLBACK(allreduce);
	KEEP_FALLBACK(barrier);
	KEEP_FALLBACK(bcast);
	KEEP_FALLBACK(reduce);
	return OMPI_SUCCESS;
}

static int register_parameters(void)
{
	const mca_base_component_t *component = &mca_coll_weft_component.collm_version;

	settings.priority = 45; /* above tuned and han; below those that wrap other components */
	settings.small_bytes = SMALL_BYTES_MAX;
	settings.ring_bytes = 128 << 10; /* with less, the many steps of a ring cost too much */
	settings.segment_bytes = 2 << 20;
	wompi_register_parameter(
		component, "priority",
		"Priority of the component. Unless it is set, any parameter of Open MPI's own algorithms selects those",
		MCA_BASE_VAR_TYPE_INT, &settings.priority);
	wompi_register_parameter(
		component, "hierarchical_limit",
		"Largest broadcast or reduction, in bytes, for which one rank of each host uses the network (at most 8 KiB)",
		MCA_BASE_VAR_TYPE_SIZE_T, &settings.small_bytes);
	wompi_register_parameter(component, "ring_min_size", "Bytes for each rank from which an allreduce uses a ring",
				 MCA_BASE_VAR_TYPE_SIZE_T, &settings.ring_bytes);
	wompi_register_parameter(component, "bcast_segment_size",
				 "Bytes of a large broadcast that are packed and sent at a time (1 KiB to 1 GiB)",
				 MCA_BASE_VAR_TYPE_SIZE_T, &settings.segment_bytes);
	return OMPI_SUCCESS;
}

/* Whether the user or the site has set an MCA parameter whose name begins so. */
static bool is_any_set(const char *prefix)
{
	const mca_base_var_t *var;

	for (int i = 0; i < mca_base_var_get_count(); i++)
		if (mca_base_var_get(i, &var) == OPAL_SUCCESS && var->mbv_source != MCA_BASE_VAR_SOURCE_DEFAULT &&
		    !strncmp(var->mbv_full_name, prefix, strlen(prefix)) && !strstr(var->mbv_full_name, "verbose"))
			return true;
	return false;
}

static int init(bool progress_threads, bool mpi_threads)
{
	(void)progress_threads, (void)mpi_threads;
	if (settings.small_bytes > SMALL_BYTES_MAX)
		wompi_abort("the MCA parameter coll_weft_hierarchical_limit is %zu: use at most %d",
			    settings.small_bytes, SMALL_BYTES_MAX);
	if (settings.segment_bytes < SEGMENT_BYTES_MIN || settings.segment_bytes > SEGMENT_BYTES_MAX)
		wompi_abort("the MCA parameter coll_weft_bcast_segment_size is %zu: use %d to %zu",
			    settings.segment_bytes, SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX);
	settings.has_users_choice = !is_any_set("coll_weft_priority") &&
				    (is_any_set("coll_tuned_") || is_any_set("coll_han_") ||
				     is_any_set("coll_basic_") || is_any_set("coll_adapt_") || is_any_set("coll_sm_"));
	return OMPI_SUCCESS;
}

static mca_coll_base_module_t *query(ompi_communicator_t *comm, int *priority)
{
	struct wompi_module *module;

	if (!wompi.is_selected || OMPI_COMM_IS_INTER(comm) || ompi_comm_size(comm) < 2)
		return NULL;
	module = OBJ_NEW(wompi_module_t);
	if (!module)
		wompi_abort("no memory for a communicator");
	module->base.coll_module_enable = enable;
	module->base.coll_allreduce = allreduce;
	module->base.coll_barrier = barrier;
	module->base.coll_bcast = bcast;
	module->base.coll_reduce = reduce;
	*priority = settings.priority;
	return &module->base;
}

#if OMPI_MAJOR_VERSION >= 5
#define INTERFACE_VERSION MCA_COLL_BASE_VERSION_2_4_0
#else
#define INTERFACE_VERSION MCA_COLL_BASE_VERSION_2_0_0
#endif

WOMPI_EXPORT const mca_coll_base_component_t mca_coll_weft_component = {
	.collm_version = {INTERFACE_VERSION, .mca_component_name = "weft",
			  .mca_register_component_params = register_parameters},
	.collm_init_query = init,
	.collm_comm_query = query,
};
