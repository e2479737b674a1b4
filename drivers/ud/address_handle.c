/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Address handles, one for each host. Over RoCE, creating one waits for ARP: for a second if the host is not on the device's link,
 * such as one that replied over another interface. So each is created on a thread of its own.
 *
 * A handle holds the next hop's MAC address, which can change. Lookups therefore share it only for a while.
 */
#include "ud/ud.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/os.h>

#define SHARED_NS UINT64_C(60000000000)
#define FRESH_NS UINT64_C(1000000000) /* for so long, a refresh shares it too, and a failure is not tried again */
#define STACK_BYTES (256u << 10)

/* The RoCE v2 GID of an IP address. */
static void gid_of(const struct weft_net_address *address, union ibv_gid *out)
{
	memset(out, 0, sizeof *out);
	if (weft__ip_address_split(address, out->raw) == 6)
		return;
	memcpy(out->raw + 12, out->raw, 4);
	memset(out->raw, 0, 10);
	memset(out->raw + 10, 0xff, 2);
}

static struct ibv_ah_attr attributes_of(const struct ud_net *net, const struct ud_message *reply,
					const struct weft_net_address *from)
{
	struct ibv_ah_attr attr = {.grh = {.hop_limit = 64, .traffic_class = net->traffic_class},
				   .is_global = 1,
				   .port_num = net->nic_port};

	gid_of(from, &attr.grh.dgid);
	if (reply->lid) { /* with a GRH, which virtual functions require; a hop limit of 1 keeps it in the subnet */
		attr.dlid = reply->lid;
		attr.grh.hop_limit = 1;
		memcpy(attr.grh.dgid.raw, reply->gid, sizeof reply->gid);
	}
	return attr;
}

static uint64_t now_of(const struct ud_net *net)
{
	return weft_clock_now(weft_worker_clock(net->runner));
}

static bool is_younger(const struct ud_handle *handle, uint64_t age_ns)
{
	return handle->state == UD_HANDLE_RESOLVING || now_of(handle->net) - handle->resolved_ns < age_ns;
}

static void set_resolved(struct ud_handle *handle)
{
	handle->state = handle->ah ? UD_HANDLE_READY : UD_HANDLE_FAILED;
	handle->resolved_ns = now_of(handle->net);
}

static void on_resolved(struct weft_work_item *item, unsigned int events)
{
	struct ud_handle *handle = WEFT_CONTAINER_OF(item, struct ud_handle, resolved);

	(void)events;
	pthread_join(handle->thread, NULL);
	set_resolved(handle);
	weft__ud_resolver_resume(handle->net);
}

static void *resolve(void *argument)
{
	struct ud_handle *handle = argument;

	handle->ah = ibv_create_ah(handle->net->domain, &handle->attr);
	weft_work_post(handle->net->runner, &handle->resolved, 0);
	return NULL;
}

static struct ud_handle *handle_new(struct ud_net *net, const struct ibv_ah_attr *attr)
{
	struct ud_handle *handle = weft__ud_check_device(net, false) ? malloc(sizeof *handle) : NULL;

	if (!handle)
		return NULL;
	*handle = (struct ud_handle){.net = net, .attr = *attr, .resolved.run = on_resolved};
	handle->attr.grh.sgid_index = net->gid_index; /* which the check has updated */
	weft_list_push_front(&net->handles, &handle->in_net);
	if (attr->dlid || weft_thread_start(resolve, handle, STACK_BYTES, &handle->thread) < 0) {
		handle->ah = ibv_create_ah(net->domain, &handle->attr);
		set_resolved(handle);
	}
	return handle;
}

static struct ud_handle *find_newest(struct ud_net *net, const struct ibv_ah_attr *attr)
{
	WEFT_LIST_FOR_EACH(at, &net->handles) {
		struct ud_handle *handle = WEFT_CONTAINER_OF(at, struct ud_handle, in_net);

		if (handle->attr.dlid == attr->dlid && handle->attr.grh.sgid_index == net->gid_index &&
		    memcmp(handle->attr.grh.dgid.raw, attr->grh.dgid.raw, sizeof attr->grh.dgid.raw) == 0)
			return handle;
	}
	return NULL;
}

struct ud_handle *weft__ud_handle_get(struct ud_net *net, const struct ud_message *reply,
				      const struct weft_net_address *from, bool is_refresh)
{
	const struct ibv_ah_attr attr = attributes_of(net, reply, from);
	struct ud_handle *handle = find_newest(net, &attr);

	if (!handle || !is_younger(handle, is_refresh || handle->state == UD_HANDLE_FAILED ? FRESH_NS : SHARED_NS))
		handle = handle_new(net, &attr);
	if (handle)
		atomic_fetch_add_explicit(&handle->references, 1, memory_order_relaxed);
	return handle;
}

void weft__ud_handle_put(struct ud_handle *handle)
{
	/* release: pairs with the acquire of is_used. */
	atomic_fetch_sub_explicit(&handle->references, 1, memory_order_release);
}

static bool is_used(const struct ud_handle *handle)
{
	/* acquire: pairs with the release of weft__ud_handle_put. */
	return atomic_load_explicit(&handle->references, memory_order_acquire);
}

static void handle_free(struct ud_handle *handle)
{
	WEFT_ASSERT(!is_used(handle));
	if (handle->state == UD_HANDLE_RESOLVING) {
		pthread_join(handle->thread, NULL);
		weft_work_cancel(handle->net->runner, &handle->resolved);
	}
	if (handle->ah)
		ibv_destroy_ah(handle->ah);
	weft_list_remove(&handle->in_net);
	free(handle);
}

void weft__ud_handles_sweep(struct ud_net *net)
{
	WEFT_LIST_FOR_EACH(at, &net->handles) {
		struct ud_handle *handle = WEFT_CONTAINER_OF(at, struct ud_handle, in_net);

		if (!is_used(handle) && !is_younger(handle, FRESH_NS))
			handle_free(handle);
	}
}

void weft__ud_handles_close(struct ud_net *net)
{
	WEFT_LIST_FOR_EACH(at, &net->handles)
		handle_free(WEFT_CONTAINER_OF(at, struct ud_handle, in_net));
}
