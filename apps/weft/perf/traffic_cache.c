/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf cache`: a message is a new blob. The sender puts it into its host's cache and sends its id; the receiver gets it,
 * which fetches it if it is on another host, reads it and replies. The sender then removes it; a fetched copy is left to eviction.
 */
#include "perf/traffic.h"

#include <string.h>

static uint64_t deadline(void)
{
	return perf_now() + PERF_PATIENCE_NS;
}

static void on_id(struct weft_rx *rx, void *user)
{
	struct perf_worker *worker = perf_this_worker;
	const struct weft_blob *blob;
	struct weft_blob_id id;
	int rc;

	(void)user;
	if (!worker || !rx->is_request || rx->len_bytes != sizeof id)
		return;
	memcpy(&id, rx->data, sizeof id);
	rc = weft_cache_get(worker->state, &id, NULL, deadline(), &blob);
	if (rc < 0) {
		perf_worker_fail(worker, rc);
		weft_reply_error(rx, rc);
		return;
	}
	perf_worker_read(worker, blob->data, blob->size_bytes);
	weft_blob_release(blob);
	if (weft_reply(rx, "", 0) == 0)
		worker->received++;
	else
		weft_reply_error(rx, -WEFT_EAGAIN);
}

static int open_cache(struct perf_worker *worker)
{
	struct weft_cache_opts opts;
	struct weft_cache *cache;
	char cluster[32];
	int rc;

	weft_cache_opts_init(&opts, sizeof opts);
	opts.cluster = perf_traffic_cluster(worker->opts, cluster);
	rc = weft_cache_open(&opts, deadline(), &cache);
	if (rc < 0)
		return rc;
	worker->state = cache;
	return perf_channel_open(worker, on_id);
}

static void close_cache(struct perf_worker *worker)
{
	struct weft_cache *cache = worker->state;

	perf_channel_close(worker);
	weft_cache_close(&cache);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct perf_ticket *ticket = user;
	struct perf_worker *worker = ticket->stream->worker;
	struct weft_blob_id id = ticket->blob;

	(void)reply;
	perf_ticket_end(ticket, status);
	if (status != -WEFT_EAGAIN) /* if this fails, the blob is left to eviction */
		weft_cache_remove(worker->state, &id, status == 0 ? deadline() : perf_now() + 100 * PERF_MS);
}

static int put(struct perf_ticket *ticket)
{
	struct perf_stream *stream = ticket->stream;
	const struct perf_opts *opts = stream->worker->opts;
	uint64_t unique[2] = {opts->id + stream->position, perf_now()}; /* equal blobs are stored only once */
	struct weft_cache_put_opts put_opts;
	struct weft_blob_writer *writer;
	int rc;

	weft_cache_put_opts_init(&put_opts, sizeof put_opts);
	put_opts.shared = true; /* the receiver may be another user */
	rc = weft_cache_reserve(stream->worker->state, opts->len_bytes, &put_opts, deadline(), &writer);
	if (rc < 0)
		return rc;
	perf_worker_write(stream, weft_blob_writer_data(writer));
	memcpy(weft_blob_writer_data(writer), unique, sizeof unique);
	return weft_blob_writer_seal(&writer, opts->len_bytes, deadline(), &ticket->blob);
}

static int send_blob(struct perf_ticket *ticket)
{
	int rc = ticket->has_blob ? 0 : put(ticket);

	perf_worker_fail(ticket->stream->worker, rc);
	ticket->has_blob = rc == 0;
	return rc
		       ?: weft_request(ticket->stream->sender, &ticket->blob, sizeof ticket->blob, WEFT_NEVER, on_reply,
				       ticket, NULL);
}

static const struct perf_transport transport = {
	.open = open_cache,
	.close = close_cache,
	.connect = perf_channel_connect,
	.request = send_blob,
	.open_loop_window = 4,
	.uses_weftd = true,
};

const struct perf_test perf_cache = {
	.name = "cache",
	.help = "blobs from a put to a get in another process",
	.default_len_bytes = 1 << 20,
	.min_len_bytes = 16,
	.max_len_bytes = 256 << 20,
	.default_window = 1,
	.over_networks = true,
	.transport = &transport,
	.sweeps = true,
};
