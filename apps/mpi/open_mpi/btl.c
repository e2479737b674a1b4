/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The BTL: Open MPI's pml ob1 matches messages, and this moves them, on one host and between hosts.
 */
#include "common/buffered_send.h"
#include "transport.h"

#include <linux/membarrier.h>
#include <ompi/mca/pml/pml.h>
#include <ompi/request/request.h>
#include <opal/class/opal_free_list.h>
#include <opal/datatype/opal_convertor.h>
#include <sys/syscall.h>
#include <weft/os.h>

#define PREFIX_BYTES sizeof(struct wompi_btl_header)
#define SMALL_BYTES 1022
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
};

static mca_btl_base_module_t module;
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

static int add_procs(mca_btl_base_module_t *btl, size_t count, opal_proc_t **procs,
		     struct mca_btl_base_endpoint_t **endpoints, opal_bitmap_t *reachable)
{
	(void)btl;
	wmpi_fix_buffered_sends((void *)&mca_pml.pml_isend_init);
	for (size_t i = 0; i < count; i++) {
		if (procs[i] == opal_proc_local_get())
			continue;
		endpoints[i] = wompi_allocate(sizeof **endpoints);
		endpoints[i]->proc = procs[i];
		if (wompi.network == WOMPI_NETWORK_RESERVED) /* a rank on another host may be the first to send */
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
		struct wompi_peer *peer = endpoints[i] && wompi.local.node ? endpoints[i]->peer : NULL;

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
	struct wompi_fragment *fragment = size <= WOMPI_EAGER_BYTES ? (void *)opal_free_list_get(pool) : NULL;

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
	size_t most_bytes = MIN(*size, WOMPI_EAGER_BYTES - reserve);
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

static void fill(unsigned char *bytes, mca_btl_base_tag_t tag, const void *header, size_t header_bytes,
		 const void *data, size_t size)
{
	memcpy(bytes, &(struct wompi_btl_header){WOMPI_BTL, tag}, PREFIX_BYTES);
	if (WEFT_LIKELY(header_bytes == MATCH_BYTES))
		memcpy(bytes + PREFIX_BYTES, header, MATCH_BYTES); /* without a call */
	else
		memcpy(bytes + PREFIX_BYTES, header, header_bytes);
	wompi_copy_bytes(bytes + PREFIX_BYTES + header_bytes, data, size);
}

/* Builds the message in weft's buffer, which saves a copy. */
static WOMPI_RARE bool send_in_loan(struct wompi_queue *queue, mca_btl_base_tag_t tag, const void *header,
				    size_t header_bytes, const void *data, size_t size)
{
	struct weft_loan *loan;
	int rc;

	if (!wompi_is_clear(queue) ||
	    weft_loan_get(wompi_node_for(queue->peer)->worker, PREFIX_BYTES + header_bytes + size, &loan) < 0)
		return false;
	fill(weft_loan_data(loan), tag, header, header_bytes, data, size);
	rc = weft_send_loan(queue->sender, loan, NULL);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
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

	if (WEFT_LIKELY(!size || !opal_convertor_need_buffers(convertor))) {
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

static void complete_get(struct wompi_task *task)
{
	struct wompi_get *get = WEFT_CONTAINER_OF(task, struct wompi_get, task);

	get->done(&module, get->endpoint, get->to, get->handle, get->context, get->data, OPAL_SUCCESS);
	free(get);
}

static int start_get(mca_btl_base_module_t *btl, struct mca_btl_base_endpoint_t *endpoint, void *to, uint64_t address,
		     mca_btl_base_registration_handle_t *ours, mca_btl_base_registration_handle_t *theirs, size_t size,
		     int flags, int order, mca_btl_base_rdma_completion_fn_t done, void *context, void *data)
{
	struct wompi_peer *peer = peer_of(endpoint);
	struct wompi_get *get;
	uint64_t key;

	(void)flags, (void)order;
	if (wompi_try_single_copy(peer, to, address, size)) {
		done(btl, endpoint, to, ours, context, data, OPAL_SUCCESS);
		return OPAL_SUCCESS;
	}
	get = wompi_allocate(sizeof *get);
	*get = (struct wompi_get){{.run = complete_get}, endpoint, to, context, data, ours, done};
	memcpy(&key, (const void *)theirs, sizeof key); /* ob1 does not align it */
	wompi_read(peer, to, address, (uint32_t)key, size, &get->task);
	return OPAL_SUCCESS;
}

/* ---- the component ---- */

static int finalize(mca_btl_base_module_t *btl)
{
	(void)btl;
	if (!wompi.local.node)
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

	(void)progress_threads, (void)mpi_threads;
	open_pool(&small_fragments, SMALL_BYTES, 16);
	open_pool(&large_fragments, WOMPI_EAGER_BYTES, 1);
	wompi_open();
	module = (mca_btl_base_module_t){
		.btl_component = &mca_btl_weft_component,
		.btl_eager_limit = WOMPI_EAGER_BYTES,
		.btl_rndv_eager_limit = WOMPI_EAGER_BYTES,
		.btl_max_send_size = WOMPI_EAGER_BYTES,
		/* ob1's pipeline needs btl_put. */
		.btl_rdma_pipeline_send_length = SIZE_MAX,
		.btl_rdma_pipeline_frag_size = INT_MAX,
		.btl_min_rdma_pipeline_size = SIZE_MAX,
		.btl_exclusivity = MCA_BTL_EXCLUSIVITY_HIGH - 1,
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

mca_btl_base_component_t mca_btl_weft_component = {.btl_version = {MCA_BTL_DEFAULT_VERSION("weft"),
								   .mca_open_component = open_component},
						   .btl_init = init};
