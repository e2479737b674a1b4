/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The port driver of distribution connections. They are ports because halt() passes pending messages to ports, but runs no process.
 * A port queues outgoing packets, each after a 32-bit length; the worker's owner sends them in batches.
 * The driver also runs the poll port (port_poll.c), whose handle is the channel and has no stream.
 */
#include "nif.h"
#include "queue.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>

/*
 * The scheduler runs a process between two zero timeouts. A port waits for a few, because packets that leave together share a system
 * call and a wake-up of the peer. That takes no time on an idle scheduler, and the deadline ends it on a busy one.
 */
#define FLUSH_TIMEOUTS 4
#define FLUSH_DELAY_NS 100000

/* Commands of port_control/3, as in weft_dist.hrl. */
enum { PORT_RESUME, PORT_SET_LIMIT };

/* The part of the inet driver's control protocol that inet:getstat/2 uses. */
enum { INET_REPLY_OK = 1, INET_MAGIC = 0x03f1a300, INET_GETSTAT = INET_MAGIC + 11 };
enum { RECV_CNT = 1, RECV_MAX, RECV_AVG, RECV_DVI, SEND_CNT, SEND_MAX, SEND_AVG, SEND_PEND, RECV_OCT, SEND_OCT };

struct traffic {
	uint64_t packets, bytes, max_bytes;
	uint64_t deviation_bytes; /* the sum of each packet's distance from the average */
};

struct nif_stream {
	pthread_mutex_t lock; /* guards queued; the worker's owner holds it only to swap the buffers */
	struct nif_queue queued;
	bool is_busy; /* guarded too: the port waits for a `resume` event */
	atomic_size_t sent_bytes;

	/* Used only by the worker's owner: */
	struct nif_queue sending;
	uint64_t tag;
	bool failed; /* once a batch is lost, no later one may follow */

	/* Used only by the port: */
	ErlDrvPort port;
	unsigned int flush_countdown; /* zero timeouts until the port transmits; 0: it has nothing to transmit */
	uint64_t flush_deadline_ns;
	struct traffic in, out;
	size_t queued_bytes; /* ever */
	/* With this much queued the port is busy: the runtime buffers up to dist_buf_busy_limit, then suspends senders. */
	size_t limit_bytes;
	bool overflowed;
};

/* Passes a handle to the open_port that weft_node calls next: this store pairs with on_start's exchange. */
static _Atomic(struct nif_handle *) next_handle;

static uint32_t length_at(const char *at)
{
	uint32_t length;

	memcpy(&length, at, NIF_LENGTH_BYTES);
	return ntohl(length);
}

/* open_stream(Sender, Tag) */
NIF(open_stream)
{
	struct nif_handle *handle;
	ErlNifUInt64 tag;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle) || !enif_get_uint64(env, argv[1], &tag))
		return enif_make_badarg(env);
	rc = nif_enter(handle->node);
	if (rc)
		return nif_status(env, rc);
	if (handle->kind != NIF_SENDER || handle->stream) {
		rc = weft_set_error_static(WEFT_ECLOSED, "this is not an open sender");
	} else if (!(handle->stream = enif_alloc(sizeof *handle->stream))) {
		rc = weft_set_error_static(WEFT_ENOMEM, "out of memory");
	} else {
		*handle->stream = (struct nif_stream){.lock = PTHREAD_MUTEX_INITIALIZER, .tag = tag};
		weft_list_remove(&handle->link);
		weft_list_push_back(&handle->node->streams, &handle->link);
		enif_keep_resource(handle);
		next_handle = handle;
	}
	nif_leave(env, handle->node);
	return nif_status(env, rc);
}

/* prepare_poll_port(Channel) */
NIF(prepare_poll_port)
{
	struct nif_handle *handle;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	rc = nif_enter(handle->node);
	if (rc)
		return nif_status(env, rc);
	rc = nif_timer_open(handle->node);
	if (rc == 0) {
		handle->node->poll_port.fd = fcntl(handle->node->fd, F_DUPFD_CLOEXEC, 0);
		if (handle->node->poll_port.fd < 0)
			rc = weft_set_error(weft_error_from_errno(errno), "cannot duplicate the worker's descriptor");
	}
	if (rc == 0) {
		enif_keep_resource(handle);
		next_handle = handle;
	}
	nif_leave(env, handle->node);
	return nif_status(env, rc);
}

void nif_stream_free(struct nif_stream *stream)
{
	nif_queue_free(&stream->queued);
	nif_queue_free(&stream->sending);
	pthread_mutex_destroy(&stream->lock);
	enif_free(stream);
}

/* Takes what the port has queued. False if the port is adding to it right now. */
static bool swap_buffers(struct nif_handle *handle)
{
	struct nif_stream *stream = handle->stream;
	struct nif_queue *sending = &stream->sending, spare;
	ErlNifEnv *env = handle->node->env;
	bool was_busy;

	if (pthread_mutex_trylock(&stream->lock) != 0)
		return false;
	spare = *sending;
	*sending = stream->queued;
	stream->queued = spare;
	was_busy = stream->is_busy;
	stream->is_busy = false;
	pthread_mutex_unlock(&stream->lock);
	if (env && was_busy)
		nif_add_event(handle->node, enif_make_tuple2(env, ATOM(resume), enif_make_resource(env, handle)));
	return true;
}

static int send_batch(struct nif_handle *handle, size_t count, size_t len_bytes)
{
	struct nif_stream *stream = handle->stream;
	struct weft_send_opts how = {.size = sizeof how, .has_header = true, .tag = stream->tag};
	struct weft_loan *loan;
	int rc;

	if (count == 1) {
		rc = weft_send_with(handle->sender, nif_queue_front(&stream->sending), len_bytes, &how);
	} else {
		rc = weft_loan_get(handle->node->worker, len_bytes, &loan);
		if (rc) /* no event follows, so the next poll tries again */
			return rc;
		nif_queue_gather(&stream->sending, count, weft_loan_data(loan));
		rc = weft_send_loan(handle->sender, loan, &how);
		if (rc == -WEFT_EAGAIN)
			weft_loan_release(loan);
	}
	handle->blocked = rc == -WEFT_EAGAIN;
	return rc;
}

enum nif_progress nif_stream_send(struct nif_handle *handle)
{
	struct nif_stream *stream = handle->stream;
	struct nif_queue *sending = &stream->sending;
	size_t count, len;
	int rc;

	if (stream->failed)
		return NIF_DRAINED;
	if (handle->blocked)
		return NIF_BLOCKED;
	if (sending->len_bytes == 0 && !swap_buffers(handle))
		return NIF_MORE;
	if (sending->len_bytes == 0)
		return NIF_DRAINED;
	count = nif_queue_batch(sending, &len);
	rc = send_batch(handle, count, len);
	if (rc == 0) {
		nif_queue_drop(sending, count);
		atomic_fetch_add_explicit(&stream->sent_bytes, len, memory_order_relaxed);
	} else if (rc == -WEFT_EAGAIN) {
		return NIF_BLOCKED;
	} else {
		stream->failed = true;
		nif_report_closed(handle, rc);
	}
	return NIF_MORE;
}

/* ---- the driver ---- */

static uint64_t average(const struct traffic *traffic, uint64_t sum)
{
	return traffic->packets ? sum / traffic->packets : 0;
}

static void count_packet(struct traffic *traffic, size_t payload_bytes)
{
	uint64_t len = NIF_LENGTH_BYTES + payload_bytes, mean;

	traffic->packets++;
	traffic->bytes += len;
	traffic->max_bytes = len > traffic->max_bytes ? len : traffic->max_bytes;
	mean = average(traffic, traffic->bytes);
	traffic->deviation_bytes += len > mean ? len - mean : mean - len;
}

static void queue_packet(struct nif_stream *stream, ErlIOVec *packet)
{
	size_t before, after;
	bool is_busy;

	count_packet(&stream->out, packet->size);
	pthread_mutex_lock(&stream->lock);
	before = stream->queued.len_bytes;
	stream->overflowed = stream->overflowed || !nif_queue_add(&stream->queued, packet);
	after = stream->queued.len_bytes;
	is_busy = after >= (stream->queued.awaits_fragment ? 2 : 1) * stream->limit_bytes;
	stream->is_busy |= is_busy;
	stream->queued_bytes += after - before;
	pthread_mutex_unlock(&stream->lock);
	if (before == 0 && !stream->flush_countdown) {
		stream->flush_countdown = FLUSH_TIMEOUTS;
		stream->flush_deadline_ns = weft_clock_now(weft_clock_real()) + FLUSH_DELAY_NS;
		driver_set_timer(stream->port, 0);
	}
	if (is_busy)
		set_busy_port(stream->port, 1);
	if (stream->overflowed)
		driver_failure_atom(stream->port, "enomem");
}

/* weft_dist_input passes one binary of whole packets. */
static void deliver_packets(struct nif_stream *stream, ErlDrvBinary *binary, const char *at, size_t left)
{
	while (left >= NIF_LENGTH_BYTES) {
		size_t len = length_at(at);

		at += NIF_LENGTH_BYTES;
		left -= NIF_LENGTH_BYTES;
		if (len > left ||
		    driver_output_binary(stream->port, NULL, 0, binary, (size_t)(at - binary->orig_bytes), len) != 0)
			return;
		count_packet(&stream->in, len);
		at += len;
		left -= len;
	}
}

/* What the port's owner, weft_node, writes has arrived from the peer. Anything else is for the peer. */
static void on_output(ErlDrvData data, ErlIOVec *vector)
{
	struct nif_stream *stream = ((struct nif_handle *)data)->stream;

	if (!stream)
		return;
	if (driver_caller(stream->port) != driver_connected(stream->port))
		queue_packet(stream, vector);
	else if (vector->vsize == 2 && vector->binv[1])
		deliver_packets(stream, vector->binv[1], vector->iov[1].iov_base, vector->iov[1].iov_len);
	else
		driver_failure_atom(stream->port, "einval");
}

static ErlDrvSSizeT get_statistics(struct nif_stream *stream, const char *codes, size_t count, char **reply)
{
	const struct traffic *in = &stream->in, *out = &stream->out;
	const uint64_t values[] = {
		[RECV_CNT] = in->packets,
		[RECV_MAX] = in->max_bytes,
		[RECV_AVG] = average(in, in->bytes),
		[RECV_DVI] = average(in, in->deviation_bytes),
		[SEND_CNT] = out->packets,
		[SEND_MAX] = out->max_bytes,
		[SEND_AVG] = average(out, out->bytes),
		[SEND_PEND] = stream->queued_bytes - atomic_load_explicit(&stream->sent_bytes, memory_order_relaxed),
		[RECV_OCT] = in->bytes,
		[SEND_OCT] = out->bytes,
	};
	char *at;

	for (size_t i = 0; i < count; i++)
		if (codes[i] < RECV_CNT || codes[i] > SEND_OCT)
			return -1;
	at = driver_alloc(1 + count * (1 + sizeof *values));
	if (!at)
		return -1;
	*reply = at;
	*at++ = INET_REPLY_OK;
	for (size_t i = 0; i < count; i++) {
		*at++ = codes[i];
		for (int shift = codes[i] >= RECV_OCT ? 56 : 24; shift >= 0; shift -= 8)
			*at++ = (char)(values[(unsigned char)codes[i]] >> shift);
	}
	return at - *reply;
}

static ErlDrvSSizeT on_control(ErlDrvData data, unsigned int command, char *request, ErlDrvSizeT request_bytes,
			       char **reply, ErlDrvSizeT reply_bytes)
{
	struct nif_stream *stream = ((struct nif_handle *)data)->stream;

	(void)reply_bytes;
	if (!stream) {
		if (command != PORT_RESUME)
			return -1;
		nif_poll_port_watch(((struct nif_handle *)data)->node, true);
		return 0;
	}
	if (command == INET_GETSTAT)
		return get_statistics(stream, request, request_bytes, reply);
	if (command == PORT_RESUME)
		set_busy_port(stream->port, 0);
	else if (command == PORT_SET_LIMIT && request_bytes == NIF_LENGTH_BYTES)
		stream->limit_bytes = length_at(request);
	else /* a monitoring tool that takes the port for a socket */
		return -1;
	return 0;
}

/* The descriptor stays readable until the server has polled, which then resumes the port. */
static void on_readable(ErlDrvData data, ErlDrvEvent event)
{
	struct nif_node *node = ((struct nif_handle *)data)->node;

	(void)event;
	if (!nif_port_poll(node, node->poll_port.port, true))
		nif_poll_port_watch(node, false);
}

static void on_timeout(ErlDrvData data)
{
	struct nif_node *node = ((struct nif_handle *)data)->node;
	struct nif_stream *stream = ((struct nif_handle *)data)->stream;

	if (--stream->flush_countdown && weft_clock_now(weft_clock_real()) < stream->flush_deadline_ns) {
		driver_set_timer(stream->port, 0);
		return;
	}
	stream->flush_countdown = 0;
	nif_port_poll(node, stream->port, false);
}

static ErlDrvData on_start(ErlDrvPort port, char *command)
{
	struct nif_handle *handle = atomic_exchange(&next_handle, NULL);

	(void)command;
	if (!handle)
		return ERL_DRV_ERROR_BADARG; /* NOLINT(performance-no-int-to-ptr) */
	if (handle->stream)
		handle->stream->port = port;
	else
		nif_poll_port_start(handle->node, port);
	driver_lock_driver(port);
	return (ErlDrvData)handle;
}

/* What is still queued is sent all the same. */
static void on_stop(ErlDrvData data)
{
	struct nif_handle *handle = (struct nif_handle *)data;

	if (!handle->stream)
		nif_poll_port_stop(handle->node);
	enif_release_resource(handle);
}

/* The runtime finds a driver by the name of its file, which is also the NIF's. */
static ErlDrvEntry driver = {
	.driver_name = "weft_nif",
	.start = on_start,
	.stop = on_stop,
	.outputv = on_output,
	.ready_input = on_readable,
	.timeout = on_timeout,
	.stop_select = nif_poll_port_close_fd,
	.control = on_control,
	.extended_marker = ERL_DRV_EXTENDED_MARKER,
	.major_version = ERL_DRV_EXTENDED_MAJOR_VERSION,
	.minor_version = ERL_DRV_EXTENDED_MINOR_VERSION,
	.driver_flags = ERL_DRV_FLAG_USE_PORT_LOCKING | ERL_DRV_FLAG_SOFT_BUSY | ERL_DRV_FLAG_NO_BUSY_MSGQ,
};

DRIVER_INIT(weft_nif)
{
	return &driver;
}
