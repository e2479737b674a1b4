/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The BTL: Open MPI's pml ob1 matches messages, and this moves those that Open MPI's shared memory does not: between
 * hosts, and between jobs.
 */
#include "common/buffered_send.h"
#include "datatype.h"
#include "device.h"
#include "transport.h"

#include <linux/membarrier.h>
#include <ompi/mca/pml/pml.h>
#include <ompi/request/request.h>
#include <opal/class/opal_free_list.h>
#include <opal/datatype/opal_convertor.h>
#include <opal/mca/btl/base/base.h>
#include <sys/syscall.h>
#include <weft/os.h>

#define PREFIX_BYTES sizeof(struct wompi_btl_header)
#define SMALL_BYTES 1022
#define EAGER_BYTES_MAX (1u << 20)
#define STAGED_BYTES (1u << 20)         /* of a large message for a device */
#define MATCH_TAG (MCA_BTL_TAG_PML + 1) /* of ob1's eager messages */
#define MATCH_BYTES 14                  /* their header */

#define MATCHES(theirs, first, member, ours, our_member) \
	(offsetof(theirs, member) - offsetof(theirs, first) == offsetof(ours, our_member))

_Static_assert(MATCHES(mca_pml_base_module_t, pml_isend_init, pml_send, struct wmpi_pml_sends, send) &&
		       MATCHES(ompi_request_t, req_status, req_state, struct wmpi_request, state) &&
		       MATCHES(ompi_request_t, req_status, req_free, struct wmpi_request, release) &&
		       MATCHES(ompi_request_t, req_status, req_complete_cb_data, struct wmpi_request, callback_data) &&
		       MCA_PML_BASE_SEND_BUFFERED == WMPI_SEND_BUFFERED,
	       "common/buffered_send.h describes this Open MPI");

struct mca_btl_base_endpoint_t {
	struct wompi_peer *_Atomic peer; /* looked up at first use */
	opal_proc_t *proc;
};

/* A descriptor, followed by the message. */
struct wompi_fragment {
	mca_btl_base_descriptor_t descriptor;
	mca_btl_base_segment_t segment;
	struct mca_btl_base_endpoint_t *endpoint;
	opal_free_list_t *pool;
	struct wompi_transmit transmit;
	struct wompi_task task;
	unsigned char bytes[];
};

struct wompi_get {
	struct wompi_task task;
	struct mca_btl_base_endpoint_t *endpoint;
	void *to, *context, *data;
	mca_btl_base_registration_handle_t *handle;
	mca_btl_base_rdma_completion_fn_t done;
	uint64_t address, key;
	size_t len_bytes, done_bytes;
	char *staged; /* NULL unless `to` is on a device */
};

static mca_btl_base_module_t module;
static size_t eager_bytes, stored_bytes_max;
static opal_free_list_t small_fragments, large_fragments;
static mca_btl_base_registration_handle_t receive_handle; /* peers cannot reach a receive buffer */

static struct wompi_peer *peer_of(struct mca_btl_base_endpoint_t *endpoint)
{
	/* Threads that race find the same peer. The load pairs with the store. */
	struct wompi_peer *peer = atomic_load_explicit(&endpoint->peer, memory_order_acquire);

	if (WEFT_UNLIKELY(!peer)) {
		peer = wompi_peer_of(endpoint->proc);
		atomic_store_explicit(&endpoint->peer, peer, memory_order_release);
	}
	return peer;
}

static bool shares_memory(const opal_proc_t *proc)
{
	mca_btl_base_selected_module_t *other;

	if (proc->proc_name.jobid != OPAL_PROC_MY_NAME.jobid || !OPAL_PROC_ON_LOCAL_NODE(proc->proc_flags))
		return false;
	OPAL_LIST_FOREACH(other, &mca_btl_base_modules_initialized, mca_btl_base_selected_module_t)
	{
		if (!strcmp(other->btl_component->btl_version.mca_component_name, WOMPI_SHARED_MEMORY_BTL))
			return other->btl_module->btl_exclusivity > module.btl_exclusivity;
	}
	return false;
}

static int add_procs(mca_btl_base_module_t *btl, size_t count, opal_proc_t **procs,
		     struct mca_btl_base_endpoint_t **endpoints, opal_bitmap_t *reachable)
{
	(void)btl;
	wmpi_fix_buffered_sends((void *)&mca_pml.pml_isend_init);
	wompi_watch_communicators();
	wompi.is_selected = true;
	for (size_t i = 0; i < count; i++) {
		if (procs[i] == opal_proc_local_get() || shares_memory(procs[i]))
			continue;
		endpoints[i] = wompi_allocate(sizeof **endpoints);
		endpoints[i]->proc = procs[i];
		/* The peer may be the first to send, which needs an open node. Its loss depends on its job. */
		if (wompi.state == WOMPI_RESERVED || procs[i]->proc_name.jobid != OPAL_PROC_MY_NAME.jobid)
			peer_of(endpoints[i]);
		if (reachable)
			opal_bitmap_set_bit(reachable, (int)i);
	}
	return OPAL_SUCCESS;
}

static int del_procs(mca_btl_base_module_t *btl, size_t count, opal_proc_t **procs,
		     struct mca_btl_base_endpoint_t **endpoints)
{
	(void)btl, (void)procs;
	for (size_t i = 0; i < count; i++) {
		struct wompi_peer *peer = endpoints[i] && wompi.state == WOMPI_OPEN ? endpoints[i]->peer : NULL;

		free(endpoints[i]);
		if (!peer)
			continue;
		wompi_enter();
		if (peer->state == WOMPI_PEER_ACTIVE)
			peer->state = WOMPI_PEER_RELEASED;
		wompi_leave();
	}
	return OPAL_SUCCESS;
}

/* ---- messages ---- */

static struct wompi_fragment *fragment_of(mca_btl_base_descriptor_t *descriptor)
{
	return WEFT_CONTAINER_OF(descriptor, struct wompi_fragment, descriptor);
}

static mca_btl_base_descriptor_t *allocate(mca_btl_base_module_t *btl, struct mca_btl_base_endpoint_t *endpoint,
					   uint8_t order, size_t size, uint32_t flags)
{
	opal_free_list_t *pool = size <= SMALL_BYTES ? &small_fragments : &large_fragments;
	struct wompi_fragment *fragment = size <= module.btl_max_send_size ? (void *)opal_free_list_get(pool) : NULL;

	(void)btl, (void)endpoint, (void)order;
	if (!fragment)
		return NULL;
	fragment->pool = pool;
	fragment->segment.seg_addr.pval = fragment->bytes + PREFIX_BYTES;
	fragment->segment.seg_len = size;
	fragment->descriptor.des_segments = &fragment->segment;
	fragment->descriptor.des_segment_count = 1;
	fragment->descriptor.des_flags = flags;
	fragment->descriptor.des_cbfunc = NULL;
	fragment->descriptor.order = MCA_BTL_NO_ORDER;
	return &fragment->descriptor;
}

static int release(mca_btl_base_module_t *btl, mca_btl_base_descriptor_t *descriptor)
{
	(void)btl;
	opal_free_list_return(fragment_of(descriptor)->pool, &descriptor->super);
	return OPAL_SUCCESS;
}

/* Returns how much it has packed, which may be less. */
static size_t pack(opal_convertor_t *convertor, void *to, size_t size)
{
	if (size && opal_convertor_pack(convertor, &(struct iovec){to, size}, &(uint32_t){1}, &size) < 0)
		wompi_abort("Open MPI cannot pack a message");
	return size;
}

static mca_btl_base_descriptor_t *prepare(mca_btl_base_module_t *btl, struct mca_btl_base_endpoint_t *endpoint,
					  opal_convertor_t *convertor, uint8_t order, size_t reserve, size_t *size,
					  uint32_t flags)
{
	size_t most_bytes = MIN(*size, module.btl_max_send_size - reserve);
	mca_btl_base_descriptor_t *descriptor = allocate(btl, endpoint, order, reserve + most_bytes, flags);

	if (!descriptor)
		return NULL;
	*size = pack(convertor, fragment_of(descriptor)->bytes + PREFIX_BYTES + reserve, most_bytes);
	descriptor->des_segments->seg_len = reserve + *size;
	return descriptor;
}

static void complete(struct wompi_task *task)
{
	struct wompi_fragment *fragment = WEFT_CONTAINER_OF(task, struct wompi_fragment, task);
	mca_btl_base_descriptor_t *descriptor = &fragment->descriptor;
	bool is_ours = descriptor->des_flags & MCA_BTL_DES_FLAGS_BTL_OWNERSHIP;

	if (descriptor->des_flags & MCA_BTL_DES_SEND_ALWAYS_CALLBACK && descriptor->des_cbfunc)
		descriptor->des_cbfunc(&module, fragment->endpoint, descriptor, OPAL_SUCCESS);
	if (is_ours)
		release(&module, descriptor);
}

static int send_queued(struct wompi_transmit *transmit, struct wompi_queue *queue)
{
	struct wompi_fragment *fragment = WEFT_CONTAINER_OF(transmit, struct wompi_fragment, transmit);

	return weft_send_more(queue->sender, fragment->bytes, PREFIX_BYTES + fragment->segment.seg_len);
}

static void end_queued(struct wompi_transmit *transmit)
{
	wompi_post(&WEFT_CONTAINER_OF(transmit, struct wompi_fragment, transmit)->task, complete);
}

/* A fragment is never refused: ob1 would retry it out of order, which hangs once its 16-bit sequence numbers wrap. */
static int send_fragment(mca_btl_base_module_t *btl, struct mca_btl_base_endpoint_t *endpoint,
			 mca_btl_base_descriptor_t *descriptor, mca_btl_base_tag_t tag)
{
	struct wompi_fragment *fragment = fragment_of(descriptor);
	struct wompi_peer *peer = peer_of(endpoint);
	/* ob1's callbacks send more, and do not expect to be called from here. */
	bool completes_now = !(descriptor->des_flags & MCA_BTL_DES_SEND_ALWAYS_CALLBACK), is_sent;

	(void)btl;
	fragment->endpoint = endpoint;
	memcpy(fragment->bytes, &(struct wompi_btl_header){WOMPI_BTL, tag}, PREFIX_BYTES);
	wompi_enter();
	is_sent = wompi_try_send(peer, fragment->bytes, PREFIX_BYTES + fragment->segment.seg_len, tag == MATCH_TAG);
	if (!is_sent) {
		descriptor->des_flags |= MCA_BTL_DES_SEND_ALWAYS_CALLBACK;
		fragment->transmit = (struct wompi_transmit){.send = send_queued, .end = end_queued};
		wompi_enqueue(&peer->queues[WOMPI_ORDERED], &fragment->transmit);
	} else if (!completes_now) {
		wompi_post(&fragment->task, complete);
	}
	wompi_leave();
	if (!is_sent || !completes_now)
		return OPAL_SUCCESS;
	complete(&fragment->task);
	return 1;
}

/* Short messages take less time to copy than a call of memcpy does. */
static void copy_bytes(void *to, const void *from, size_t len_bytes)
{
	if (len_bytes >= 8 && len_bytes <= 16) {
		memcpy(to, from, 8);
		memcpy((char *)to + len_bytes - 8, (const char *)from + len_bytes - 8, 8);
	} else if (len_bytes > 16 && len_bytes <= 128) {
		for (size_t at = 0; at < len_bytes - 16; at += 16)
			memcpy((char *)to + at, (const char *)from + at, 16);
		memcpy((char *)to + len_bytes - 16, (const char *)from + len_bytes - 16, 16);
	} else if (len_bytes) {
		memcpy(to, from, len_bytes);
	}
}

static void fill(unsigned char *bytes, mca_btl_base_tag_t tag, const void *header, size_t header_bytes,
		 const void *data, size_t size)
{
	memcpy(bytes, &(struct wompi_btl_header){WOMPI_BTL, tag}, PREFIX_BYTES);
	if (WEFT_LIKELY(header_bytes == MATCH_BYTES))
		memcpy(bytes + PREFIX_BYTES, header, MATCH_BYTES); /* without a call */
	else
		memcpy(bytes + PREFIX_BYTES, header, header_bytes);
	copy_bytes(bytes + PREFIX_BYTES + header_bytes, data, size);
}

/* Builds the message in weft's buffer, which saves a copy. */
static WOMPI_RARE bool send_in_loan(struct wompi_queue *queue, mca_btl_base_tag_t tag, const void *header,
				    size_t header_bytes, const void *data, size_t size)
{
	struct weft_loan *loan;
	int rc;

	if (!wompi_is_clear(queue) || weft_loan_get(wompi.worker, PREFIX_BYTES + header_bytes + size, &loan) < 0)
		return false;
	fill(weft_loan_data(loan), tag, header, header_bytes, data, size);
	rc = weft_send_loan(queue->sender, loan, NULL);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	wompi_watch_unsent(queue);
	return rc == 0;
}

static __attribute__((flatten)) int send_at_once(mca_btl_base_module_t *btl, struct mca_btl_base_endpoint_t *endpoint,
						 opal_convertor_t *convertor, void *header, size_t header_bytes,
						 size_t size, uint8_t order, uint32_t flags, mca_btl_base_tag_t tag,
						 mca_btl_base_descriptor_t **fallback)
{
	unsigned char bytes[PREFIX_BYTES + SMALL_BYTES];
	struct wompi_peer *peer = peer_of(endpoint);
	bool is_sent = false;
	void *data = NULL;

	if (WEFT_LIKELY(!size ||
			!(opal_convertor_need_buffers(convertor) || convertor->flags & WOMPI_CONVERTOR_DEVICE))) {
		if (size)
			opal_convertor_get_current_pointer(convertor, &data);
		wompi_enter();
		if (WEFT_LIKELY(header_bytes + size <= SMALL_BYTES)) {
			fill(bytes, tag, header, header_bytes, data, size);
			is_sent = wompi_try_send(peer, bytes, PREFIX_BYTES + header_bytes + size, tag == MATCH_TAG);
		} else {
			is_sent = send_in_loan(&peer->queues[WOMPI_ORDERED], tag, header, header_bytes, data, size);
		}
		wompi_leave();
	}
	if (WEFT_LIKELY(is_sent))
		return OPAL_SUCCESS;
	if (fallback)
		*fallback = allocate(btl, endpoint, order, header_bytes + size, flags);
	return OPAL_ERR_RESOURCE_BUSY;
}

void wompi_btl_deliver(const unsigned char *bytes, size_t len_bytes)
{
	mca_btl_base_tag_t tag = bytes[offsetof(struct wompi_btl_header, tag)];
	const mca_btl_active_message_callback_t *handler = &mca_btl_base_active_message_trigger[tag];
	mca_btl_base_segment_t segment = {.seg_addr.pval = (void *)(bytes + PREFIX_BYTES),
					  .seg_len = len_bytes - PREFIX_BYTES};

	if (WEFT_UNLIKELY(tag >= MCA_BTL_TAG_MAX - 1 || !handler->cbfunc))
		wompi_abort("a message has the unknown tag %u", tag);
#if OPAL_MAJOR_VERSION >= 5
	handler->cbfunc(&module, &(mca_btl_base_receive_descriptor_t){NULL, &segment, 1, tag, handler->cbdata});
#else
	mca_btl_base_descriptor_t descriptor; /* too large to clear, and a handler reads only its segments */

	descriptor.des_segments = &segment;
	descriptor.des_segment_count = 1;
	handler->cbfunc(&module, tag, &descriptor, handler->cbdata);
#endif
}

/* ---- large messages ---- */

static mca_btl_base_registration_handle_t *register_memory(mca_btl_base_module_t *btl,
							   struct mca_btl_base_endpoint_t *endpoint, void *data,
							   size_t size, uint32_t flags)
{
	(void)btl;
	if (flags != MCA_BTL_REG_FLAG_REMOTE_READ || endpoint == MCA_BTL_ENDPOINT_ANY)
		return &receive_handle;
	return wompi_expose(peer_of(endpoint), data, size);
}

static int deregister_memory(mca_btl_base_module_t *btl, mca_btl_base_registration_handle_t *handle)
{
	(void)btl;
	if (handle != &receive_handle)
		wompi_withdraw(handle);
	return OPAL_SUCCESS;
}

static size_t next_bytes(const struct wompi_get *get)
{
	return get->staged ? MIN(get->len_bytes - get->done_bytes, STAGED_BYTES) : get->len_bytes;
}

static void read_next(struct wompi_get *get)
{
	wompi_read(peer_of(get->endpoint), get->staged ?: get->to, get->address + get->done_bytes, (uint32_t)get->key,
		   next_bytes(get), &get->task);
}

static void complete_get(struct wompi_task *task)
{
	struct wompi_get *get = WEFT_CONTAINER_OF(task, struct wompi_get, task);
	struct wompi_buffer device;

	if (get->staged) {
		wompi_buffer_open(&device, (char *)get->to + get->done_bytes, (int)next_bytes(get), MPI_BYTE, false);
		wompi_buffer_write(&device, get->staged, next_bytes(get));
		wompi_buffer_close(&device);
	}
	get->done_bytes += next_bytes(get);
	if (get->done_bytes < get->len_bytes) {
		read_next(get);
		return;
	}
	free(get->staged);
	get->done(&module, get->endpoint, get->to, get->handle, get->context, get->data, OPAL_SUCCESS);
	free(get);
}

static int start_get(mca_btl_base_module_t *btl, struct mca_btl_base_endpoint_t *endpoint, void *to, uint64_t address,
		     mca_btl_base_registration_handle_t *ours, mca_btl_base_registration_handle_t *theirs, size_t size,
		     int flags, int order, mca_btl_base_rdma_completion_fn_t done, void *context, void *data)
{
	struct wompi_get *get = wompi_allocate(sizeof *get);

	(void)btl, (void)flags, (void)order;
	*get = (struct wompi_get){{.run = complete_get}, endpoint, to, context, data, ours, done, address,
				  .len_bytes = size};
	memcpy(&get->key, (const void *)theirs, sizeof get->key); /* ob1 does not align it */
	if (wompi_is_on_device(to))                               /* ob1 of version 5 checks only the send buffer */
		get->staged = wompi_allocate(MIN(size, STAGED_BYTES));
	read_next(get);
	return OPAL_SUCCESS;
}

/* ---- the component ---- */

static int finalize(mca_btl_base_module_t *btl)
{
	(void)btl;
	if (wompi.state == WOMPI_UNUSED)
		return OPAL_SUCCESS;
	wompi_close();
	OBJ_DESTRUCT(&small_fragments);
	OBJ_DESTRUCT(&large_fragments);
	return OPAL_SUCCESS;
}

static void open_pool(opal_free_list_t *pool, size_t size, int growth)
{
	OBJ_CONSTRUCT(pool, opal_free_list_t);
	if (opal_free_list_init(pool, sizeof(struct wompi_fragment) + PREFIX_BYTES + size, 64,
				OBJ_CLASS(mca_btl_base_descriptor_t), 0, 0, 0, -1, growth, NULL, 0, NULL, NULL, NULL))
		wompi_abort("no memory for messages");
}

static mca_btl_base_module_t **init(int *count, bool progress_threads, bool mpi_threads)
{
	mca_btl_base_module_t **modules = wompi_allocate(sizeof(mca_btl_base_module_t *));
	size_t fragment_bytes = MAX(eager_bytes, WOMPI_EAGER_BYTES);

	(void)progress_threads, (void)mpi_threads;
	if (eager_bytes > EAGER_BYTES_MAX)
		wompi_abort("the MCA parameter btl_weft_eager_limit is %zu: use at most %u", eager_bytes,
			    EAGER_BYTES_MAX);
	open_pool(&small_fragments, SMALL_BYTES, 16);
	open_pool(&large_fragments, fragment_bytes, 1);
	wompi_open(stored_bytes_max);
	module = (mca_btl_base_module_t){
		.btl_component = &mca_btl_weft_component,
		.btl_eager_limit = eager_bytes,
		.btl_rndv_eager_limit = eager_bytes,
		.btl_max_send_size = fragment_bytes,
		/* ob1's pipeline needs btl_put. */
		.btl_rdma_pipeline_send_length = SIZE_MAX,
		.btl_rdma_pipeline_frag_size = INT_MAX,
		.btl_min_rdma_pipeline_size = SIZE_MAX,
		.btl_exclusivity = MCA_BTL_EXCLUSIVITY_HIGH + (wompi.uses_shm ? -1 : 1), /* shared memory has HIGH */
		.btl_latency = 1,
		.btl_bandwidth = 10000,
		.btl_flags = MCA_BTL_FLAGS_SEND | MCA_BTL_FLAGS_GET,
		.btl_registration_handle_size = sizeof(mca_btl_base_registration_handle_t),
		.btl_get_limit = SIZE_MAX,
		.btl_add_procs = add_procs,
		.btl_del_procs = del_procs,
		.btl_finalize = finalize,
		.btl_alloc = allocate,
		.btl_free = release,
		.btl_prepare_src = prepare,
		.btl_send = send_fragment,
		.btl_sendi = send_at_once,
		.btl_get = start_get,
		.btl_register_mem = register_memory,
		.btl_deregister_mem = deregister_memory,
	};
	*modules = &module;
	*count = 1;
	return modules;
}

static void *register_barrier(void *unused)
{
	syscall(SYS_membarrier, MEMBARRIER_CMD_REGISTER_GLOBAL_EXPEDITED, 0, 0);
	return unused;
}

/* A worker registers for this barrier, which takes the kernel up to 30 ms. Open MPI can load its other components meanwhile. */
static int open_component(void)
{
	(void)weft_thread_start(register_barrier, NULL, 0, NULL);
	return OPAL_SUCCESS;
}

static int register_parameters(void)
{
	const mca_base_component_t *component = &mca_btl_weft_component.btl_version;

	eager_bytes = WOMPI_EAGER_BYTES;
	stored_bytes_max =
		4 << 20; /* each MPI call may add this much to ob1's unexpected messages, as a TCP socket does */
	wompi_register_parameter(
		component, "eager_limit",
		"Largest message, in bytes and with its header, that is sent before its receive is posted (at most 1 MiB)",
		MCA_BASE_VAR_TYPE_SIZE_T, &eager_bytes);
	wompi_register_parameter(component, "receive_buffer_size",
				 "Bytes of messages that a rank stores while it computes, beyond which senders wait",
				 MCA_BASE_VAR_TYPE_SIZE_T, &stored_bytes_max);
	return OPAL_SUCCESS;
}

mca_btl_base_component_t mca_btl_weft_component = {
	.btl_version = {MCA_BTL_DEFAULT_VERSION("weft"), .mca_open_component = open_component,
			.mca_register_component_params = register_parameters},
	.btl_init = init};
