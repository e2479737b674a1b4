/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens the service, and stores what programs emit.
 */
#include "events/service.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/hash.h>
#include <weft/opts.h>
#include <weft/problem.h>
#include <weft/random.h>
#include <weft_internal/grants.h>

#define READ_DELAY_NS UINT64_C(100000) /* these let a burst share a page, and a write */
#define WRITE_DELAY_NS (10 * EVENTS_MS)
#define ERROR_PROBLEM_NS (50000 * EVENTS_MS) /* less than the alert waits, so a single error fires none */

void weft__event_service_wake(struct weft_event_service *service, struct weft_timer *timer, uint64_t delay_ns)
{
	uint64_t deadline_ns = weft_worker_now(service->worker) + delay_ns;

	if (!weft_timer_is_set(timer) || deadline_ns < timer->deadline_ns)
		weft_timer_set(service->worker, timer, deadline_ns);
}

int weft__event_service_authorize(const struct weft_event_service *service, enum events_kind kind,
				  struct weft_access_request request)
{
	static const struct weft__grant grants[] = {WEFT__EVENT_GRANTS(WEFT__GRANT_ROW)};

	return weft__grant_check(WEFT__GRANT_OF(grants, kind), request, service->opts.authorize,
				 service->opts.authorize_user);
}

bool weft__event_service_allows(const char *type, void *user)
{
	struct event_subject *subject = user;
	const struct weft_event_service_opts *opts = &subject->service->opts;

	if (!opts->authorize)
		return true;
	if (strcmp(type, subject->type) != 0) {
		stpcpy(subject->type, type);
		subject->request.name = type;
		subject->is_allowed = weft__event_service_authorize(subject->service, subject->kind,
								    subject->request) == 0;
	}
	return subject->is_allowed;
}

static void announce(struct weft_event_service *service)
{
	if (!weft_list_empty(&service->waiting))
		weft__event_service_wake(service, &service->read_timer, READ_DELAY_NS);
	if (service->disk)
		weft__event_service_wake(service, &service->write_timer, WRITE_DELAY_NS);
}

/* Returns the position, and the wall clock at that moment. A pause between the readings would look like a step. */
static uint64_t read_clocks(const struct weft_event_service *service, uint64_t *wall_ns)
{
	uint64_t before_ns;

	do {
		before_ns = weft__event_uptime_ns();
		*wall_ns = weft__event_wall_ns();
	} while (weft__event_uptime_ns() - before_ns > EVENTS_MS);
	return before_ns + service->position_offset;
}

static void append_own(struct weft_event_service *service, struct weft_event event, uint64_t now)
{
	event.source = event.source ?: "weftd:";
	event.time_ns = event.time_ns ?: weft__event_wall_ns();
	while (!event.id)
		event.id = weft_hash_u64(service->next_id++);
	weft__event_store_append(&service->store, &event, now);
	announce(service);
}

uint64_t weft__event_service_now(struct weft_event_service *service)
{
	char data[EVENT_CLOCK_DATA_BYTES];
	uint64_t wall_ns, now = read_clocks(service, &wall_ns);

	if (weft__event_clock_update(&service->clock, &service->store, now, wall_ns, data))
		append_own(service,
			   (struct weft_event){.type = EVENT_CLOCK_STEPPED, .data = data, .len_bytes = strlen(data)},
			   now);
	return now;
}

int weft_event_service_emit(struct weft_event_service *service, const struct weft_event *given)
{
	int rc = weft__event_check(given);

	if (rc == 0)
		append_own(service, *given, weft__event_service_now(service));
	return rc;
}

/* At most once a second, since it takes a lock. It names no service, which access rules may hide. */
static void report_errors(struct weft_event_service *service)
{
	if (weft_worker_now(service->worker) < service->problem_due_ns)
		return;
	service->problem_due_ns = weft_worker_now(service->worker) + 1000 * EVENTS_MS;
	weft_problem_raise(WEFT_PROBLEM_WARNING, "program", "errors", ERROR_PROBLEM_NS,
			   "are being reported: see `weft errors`");
}

static int store_batch(struct weft_event_service *service, const struct weft_rx *rx, uint32_t uid)
{
	struct event_subject subject = {.service = service, .kind = EVENTS_EMIT, .request = {.uid = uid}};
	const struct event_record *record;
	uint64_t now_ns;

	if (rx->len_bytes > sizeof service->buffer)
		return weft_set_error(WEFT_EMSGSIZE, "weftd has refused a batch of events that is too long");
	memcpy(service->buffer, rx->data, rx->len_bytes);
	for (size_t at = sizeof(struct events_header); at < rx->len_bytes; at += event_record_size(record)) {
		record = weft__event_decode(service->buffer + at, rx->len_bytes - at);
		if (!record || weft__event_class(record->text) == EVENT_CLASS_WEFT)
			return weft_set_error(WEFT_EINVAL, "weftd has refused a malformed batch of events");
		if (!weft__event_service_allows(record->text, &subject))
			return -WEFT_EACCES;
	}
	now_ns = weft__event_service_now(service);
	for (size_t at = sizeof(struct events_header); at < rx->len_bytes; at += event_record_size(record)) {
		struct weft_event event;

		record = (const void *)(service->buffer + at);
		event = event_record_view(record);
		event.source = rx->peer;
		if (strcmp(event.type, WEFT_EVENT_ERROR) == 0)
			report_errors(service);
		weft__event_store_append(&service->store, &event, now_ns);
	}
	announce(service);
	return 0;
}

/* ---- flushing ---- */

struct pending_flush {
	struct weft_list link;
	struct weft_call *call;
	uint64_t cookie, position;
	bool needs_sync;
};

static struct emit_refusal *find_refusal(struct weft_event_service *service, uint64_t cookie)
{
	for (struct emit_refusal *at = service->refusals; at < service->refusals + REFUSALS_MAX; at++)
		if (at->status && at->cookie == cookie)
			return at;
	return NULL;
}

static void note_refusal(struct weft_event_service *service, uint64_t cookie, int status)
{
	struct emit_refusal *refusal;

	if (find_refusal(service, cookie))
		return;
	refusal = &service->refusals[service->next_refusal++ % REFUSALS_MAX];
	if (refusal->status)
		setbit(service->older_refusals, weft_hash_u64(refusal->cookie) % OLDER_REFUSAL_BITS);
	*refusal = (struct emit_refusal){.cookie = cookie, .status = status};
	snprintf(refusal->text, sizeof refusal->text, "%.255s", weft_last_error());
}

/* The text of an error is the last error. */
static void finish_flush(struct weft_event_service *service, struct pending_flush *flush, int status)
{
	struct emit_refusal *refusal = find_refusal(service, flush->cookie);
	struct {
		int32_t status;
		char text[sizeof refusal->text];
	} reply = {refusal ? refusal->status : status, ""};

	if (!refusal && isset(service->older_refusals, weft_hash_u64(flush->cookie) % OLDER_REFUSAL_BITS))
		reply.status = weft_set_error(WEFT_EACCES,
					      "weftd has probably refused some of the events: see its log");
	if (reply.status)
		snprintf(reply.text, sizeof reply.text, "%.255s", refusal ? refusal->text : weft_last_error());
	(void)weft_call_reply(flush->call, 0, &reply, sizeof reply.status + strlen(reply.text)); /* or it times out */
	weft_list_remove(&flush->link);
	free(flush);
}

static void write_and_confirm(void *user)
{
	struct weft_event_service *service = user;

	if (service->disk)
		weft__event_disk_write(service->disk);
	WEFT_LIST_FOR_EACH(at, &service->flushes) {
		struct pending_flush *flush = WEFT_CONTAINER_OF(at, struct pending_flush, link);
		int status = service->disk ? weft__event_disk_status(service->disk, flush->position, flush->needs_sync)
					   : 0;

		if (status != -WEFT_EAGAIN)
			finish_flush(service, flush, status);
	}
}

static void on_write_timer(struct weft_timer *timer, void *service)
{
	(void)timer;
	write_and_confirm(service);
}

static void on_written(void *user)
{
	struct weft_event_service *service = user;

	weft__event_service_wake(service, &service->write_timer,
				 weft_list_empty(&service->flushes) ? WRITE_DELAY_NS : 0);
}

static int start_flush(struct weft_event_service *service, struct weft_rx *rx, const struct events_header *header)
{
	struct pending_flush *flush = malloc(sizeof *flush);
	int rc = flush ? weft_rx_defer(rx, &flush->call) : -WEFT_EAGAIN;

	if (rc < 0) {
		free(flush);
		return rc;
	}
	flush->cookie = header->cookie;
	flush->needs_sync = header->status == EVENTS_FLUSH_SYNC;
	flush->position = service->store.last;
	weft_list_push_back(&service->flushes, &flush->link);
	if (service->disk && flush->needs_sync)
		weft__event_disk_request_sync(service->disk);
	write_and_confirm(service);
	return 0;
}

/* ---- the channel ---- */

static void on_rx(struct weft_rx *rx, void *user)
{
	struct weft_event_service *service = user;
	struct events_header header;
	uint32_t uid = 0;
	int rc = -WEFT_EINVAL;

	/* A peer can send to any worker of the node, and other hosts must go through the mesh. */
	if (rx->worker != service->worker || rx->len_bytes < sizeof header || weft_rx_uid(rx, &uid) < 0 ||
	    uid == UINT32_MAX)
		header = (struct events_header){0};
	else
		memcpy(&header, rx->data, sizeof header);
	if (header.version != EVENTS_VERSION)
		rc = -WEFT_EVERSION;
	else if (header.kind == EVENTS_EMIT && !rx->is_request && (rc = store_batch(service, rx, uid)) < 0)
		note_refusal(service, header.cookie, rc);
	else if (header.kind == EVENTS_FLUSH && rx->is_request)
		rc = start_flush(service, rx, &header);
	else if (header.kind == EVENTS_HOSTS && rx->is_request)
		rc = weft__event_service_list_hosts(service, rx);
	else if (header.kind == EVENTS_READ && rx->is_request)
		rc = weft__event_service_read(service, rx, uid);
	if (rc < 0 && rx->is_request)
		(void)weft_reply_error(rx, rc);
}

static int open_store(struct weft_event_service *service)
{
	size_t memory_bytes = service->opts.memory_bytes ?: 64 << 20;
	struct event_clock_origin origin = {0};
	bool is_same_boot = weft__event_clock_load(service->opts.dir, &origin);
	uint64_t now = is_same_boot ? weft__event_uptime_ns() + origin.position_offset : weft__event_wall_ns(), wall_ns;
	int rc;

	if (memory_bytes < 8 << 20 || memory_bytes > 1 << 30)
		return weft_set_error(WEFT_EINVAL, "memory_bytes must be 8 MiB to 1 GiB");
	rc = weft__event_store_init(&service->store, memory_bytes);
	service->store.last = service->store.restarted = now;
	if (rc == 0 && service->opts.dir)
		rc = weft__event_disk_open(service->opts.dir, &service->store, service->worker, on_written, service,
					   &service->disk);
	if (rc < 0)
		return rc;
	/* Version 0.2 may have written the files meanwhile, with positions from a wall clock that was ahead. */
	if (!is_same_boot || weft__event_clock_newest(&service->store) > now) {
		origin.start = service->store.last;
		service->position_offset = MAX(origin.start, weft__event_wall_ns()) - weft__event_uptime_ns();
		origin.position_offset = service->position_offset;
		now = read_clocks(service, &wall_ns);
		origin.offset_ns = wall_ns - now;
		weft__event_clock_save(service->opts.dir, &origin);
	}
	service->position_offset = origin.position_offset;
	weft__event_clock_init(&service->clock, &service->store, &origin);
	return 0;
}

int weft_event_service_open(struct weft_node *node, struct weft_worker *worker,
			    const struct weft_event_service_opts *opts, struct weft_event_service **out)
{
	struct weft_event_service *service = calloc(1, sizeof *service);
	int rc;

	if (!service)
		return weft_set_error(WEFT_ENOMEM, "no memory for the event service");
	service->node = node;
	service->worker = worker;
	service->host = weft_overlay_id(weft_node_name(node));
	service->opts.size = sizeof service->opts;
	weft_list_init(&service->flushes);
	weft_list_init(&service->waiting);
	weft_list_init(&service->forwarded);
	weft_timer_init(&service->write_timer, on_write_timer, service);
	weft_timer_init(&service->read_timer, weft__event_service_answer_reads, service);
	rc = weft_opts_take(&service->opts, sizeof service->opts, opts, "weft_event_service_opts");
	rc = rc ?: weft_random_system(&service->next_id) ?: open_store(service) ?: weft__daemon_channel_get(node, &weft__events_channel, &service->channel);
	if (rc < 0) {
		weft_event_service_close(&service);
		return rc;
	}
	service->next_cookie = service->next_id;
	weft_channel_handle(service->channel, on_rx, service);
	*out = service;
	return 0;
}

void weft_event_service_close(struct weft_event_service **service_ptr)
{
	struct weft_event_service *service = *service_ptr;

	if (!service)
		return;
	weft_event_service_set_rules(service, NULL);
	weft_event_service_attach(service, NULL);
	weft__event_service_close_reads(service);
	WEFT_LIST_FOR_EACH(at, &service->flushes)
		finish_flush(service, WEFT_CONTAINER_OF(at, struct pending_flush, link),
			     weft_set_error_static(WEFT_EPEERRESET, "weftd is exiting, so the events may be lost"));
	if (service->channel) {
		(void)weft__event_service_now(service); /* the clock may have stepped since the last event */
		weft_channel_handle(service->channel, NULL, NULL);
		weft__daemon_channel_put(service->channel);
	}
	weft_timer_cancel(service->worker, &service->write_timer);
	weft__event_disk_close(&service->disk);
	weft__event_store_fini(&service->store);
	free(service);
	*service_ptr = NULL;
}
