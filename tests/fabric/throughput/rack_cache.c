/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each receiver fetches one endless blob from all its sources, with the cache's scheduler, streams and channel options. Requests
 * and the server's queue are modelled, and verification takes no time. A host has one data worker for each 100 Gb/s.
 */
#include "rack.h"
#include "transfer/scheduler.h"
#include "transfer/stream.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>

struct chunk_request {
	uint32_t to, sequence;
};

static struct cache_rack_host {
	struct weft_cache_cluster cluster;
	struct weft__scheduler scheduler;
	struct weft_list queued;
	struct transfer_stream *streams[RACK_HOSTS_MAX][RACK_ATTACHED_MAX];
	unsigned int sending[RACK_HOSTS_MAX][RACK_ATTACHED_MAX];
} hosts[RACK_HOSTS_MAX];

struct chunk_send {
	struct piece_send send;
	struct weft_list link;
	struct cache_rack_host *host;
	unsigned int to, stripe;
};

static struct weft_list sends; /* that streams have */
static char chunk[WEFT_BLOB_CHUNK_BYTES];

/* ---- the source ---- */

static void serve(struct cache_rack_host *host)
{
	unsigned int stripes = host->cluster.data_worker_count;

	WEFT_LIST_FOR_EACH(at, &host->queued) {
		struct chunk_send *send = WEFT_CONTAINER_OF(at, struct chunk_send, link);
		unsigned int *sending = host->sending[send->to];

		for (unsigned int stripe = 0; stripe < stripes; stripe++)
			if (sending[stripe] < sending[send->stripe])
				send->stripe = stripe;
		if (sending[send->stripe] == SCHEDULER_SOURCE_WINDOW ||
		    host->cluster.sending_count == STREAM_SENDS_PER_WORKER * stripes)
			continue;
		sending[send->stripe]++;
		host->cluster.sending_count++;
		weft_list_remove(at);
		weft_list_push_back(&sends, at);
		weft__stream_send(host->streams[send->to][send->stripe], &send->send);
	}
}

static void on_sent(struct piece_send *piece, int status)
{
	struct chunk_send *send = WEFT_CONTAINER_OF(piece, struct chunk_send, send);

	rack.wrong += status != 0;
	send->host->sending[send->to][send->stripe]--;
	send->host->cluster.sending_count--;
	weft_list_remove(&send->link);
	if (!rack.is_over)
		serve(send->host);
	free(send);
}

static void on_request(struct weft_rx *rx, void *user)
{
	struct chunk_send *send = malloc(sizeof *send);
	struct chunk_request request;

	WEFT_ASSERT(send);
	memcpy(&request, rx->data, sizeof request);
	*send = (struct chunk_send){.send = {.tag = request.sequence,
					     .iov = {{chunk, sizeof chunk}},
					     .iov_count = 1,
					     .may_lend = true,
					     .done = on_sent},
				    .host = user,
				    .to = request.to};
	weft_list_push_back(&send->host->queued, &send->link);
	if (!rack.is_over)
		serve(user);
}

/* ---- the receiver ---- */

static bool send_request(const struct weft__slot *slot, void *user)
{
	struct chunk_request request = {(uint32_t)((struct cache_rack_host *)user - hosts), slot->sequence};

	return weft_send(rack.flows[slot->source->member][request.to].sender, &request, sizeof request) == 0;
}

static void schedule(struct weft_work_item *item, unsigned int events)
{
	struct cache_rack_host *host = WEFT_CONTAINER_OF(item, struct cache_rack_host, cluster.step);

	(void)events;
	if (!rack.is_over)
		weft__scheduler_run(&host->scheduler, weft_worker_now(host->cluster.worker), send_request, host);
}

static void on_placed(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	struct weft__slot *slot = user;
	struct cache_rack_host *host = &hosts[((uintptr_t)slot - (uintptr_t)hosts) / sizeof *hosts];

	(void)op;
	if (rack.is_over)
		return;
	rack.wrong += status != 0 || received->len_bytes != sizeof chunk;
	rack.flows[slot->source->member][host - hosts].bytes += received->len_bytes;
	slot->source->window = weft__source_window(host->cluster.data_worker_count);
	weft__scheduler_received(&host->scheduler, slot, true, weft_worker_now(host->cluster.worker));
	weft__scheduler_verified(&host->scheduler, slot, true);
	weft__transfer_wake(&host->cluster);
}

static int place(const struct weft_rx *rx, size_t len_bytes, struct weft_placement *placement, void *user)
{
	static char discarded[sizeof chunk];
	struct weft__slot *slot = weft__scheduler_heard(user, (uint32_t)rx->tag, weft_worker_now(rx->worker));

	WEFT_ASSERT(slot && len_bytes == sizeof discarded);
	weft__scheduler_receiving(slot);
	*placement = (struct weft_placement){.buffer = discarded, .done = on_placed, .user = slot};
	return 0;
}

static void on_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *cluster)
{
	(void)sender, (void)event, (void)cause;
	if (!rack.is_over)
		weft__transfer_wake(cluster);
}

/* ---- opening and closing ---- */

static void open_cache(unsigned int index)
{
	struct cache_rack_host *host = memset(&hosts[index], 0, sizeof *host);
	struct weft_cache_cluster *cluster = &host->cluster;
	char name[16];

	WEFT_ASSERT(rack.c->size == sizeof chunk);
	cluster->worker = weft_node_worker(rack.nodes[index], 0);
	cluster->step.run = schedule;
	cluster->data_worker_count = MAX(1, rack.c->gbits / 100);
	for (unsigned int i = 0; i < cluster->data_worker_count; i++) {
		snprintf(name, sizeof name, "data%u", i);
		cluster->data_workers[i] = rack_attach(index, name);
	}
	WEFT_ASSERT(weft__stream_open_channels(cluster, rack.nodes[index]) == 0);
	weft_channel_handle(cluster->channels[TRANSFER_CONTROL], on_request, host);
	weft_channel_place(cluster->channels[TRANSFER_DATA], place, &host->scheduler);
	weft_list_init(&host->queued);
	weft_list_init(&sends);
	weft__scheduler_init(&host->scheduler);
	host->scheduler.piece_count = INT32_MAX;
}

static void add_source(struct rack_flow *flow)
{
	struct cache_rack_host *from = &hosts[flow->from], *to = &hosts[flow->to];
	const struct weft_overlay_member member = {.name = rack.names[flow->to], .addresses = ""};
	const struct weft_sender_opts opts = transfer_sender_opts("", on_event, &to->cluster);

	for (unsigned int i = 0; i < from->cluster.data_worker_count; i++)
		from->streams[flow->to][i] = weft__stream_open(&from->cluster, from->cluster.data_workers[i], &member,
							       weft_worker_name(to->cluster.data_workers[i]));
	WEFT_ASSERT(weft__scheduler_add(&to->scheduler, flow->from, SCHEDULER_ALL_STRIPES, 0));
	WEFT_ASSERT(weft_sender_open(to->cluster.worker, to->cluster.channels[TRANSFER_CONTROL], rack.names[flow->from],
				     &opts, &flow->sender) == 0);
}

static bool is_drained(void *user)
{
	(void)user;
	return weft_list_empty(&sends);
}

/* Completions pass between workers, so they have to run before any worker ends. */
static void drain(void)
{
	WEFT_ASSERT(weft_simulation_run(rack.simulation, WEFT_NEVER, is_drained, NULL));
}

const struct rack_workload rack_cache = {.name = "cache",
					 .open_host = open_cache,
					 .open_flow = add_source,
					 .close = drain};
