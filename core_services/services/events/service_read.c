/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers reads of this host's store, and forwards its programs' reads of other hosts. The host that stores an event applies the
 * access rules of the reader's host, and that host those of the user.
 */
#include "events/service.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

#define READS_MAX 4096
#define NEXT_READ_NS (1000 * EVENTS_MS) /* how long a hand-over waits for a subscriber to ask again */
#define SWEEP_NS (250 * EVENTS_MS)
#define FORWARD_TIMEOUT_NS (EVENTS_READ_TIMEOUT_NS - 1000 * EVENTS_MS)

struct pending_read {
	struct weft_list link;
	struct weft_call *call; /* of a local program, or NULL */
	uint32_t uid;
	char origin[WEFT_NAME_MAX + 1]; /* else the member that asks */
	uint64_t deadline_ns;
	struct events_read read;
};

static struct event_subject subject_of(const struct weft_event_service *service, const struct pending_read *pending)
{
	return (struct event_subject){.service = service,
				      .kind = EVENTS_READ,
				      .request = {.member = pending->call ? NULL : pending->origin,
						  .uid = pending->uid,
						  .is_filter = true}};
}

static void free_read(struct weft_event_service *service, struct pending_read *pending)
{
	weft_list_remove(&pending->link);
	service->read_count--;
	free(pending);
}

/* False: there is no room to send it yet, and the read is still pending. */
static bool send_page(struct weft_event_service *service, struct pending_read *pending, struct events_page *page,
		      size_t len_bytes, int status)
{
	struct weft_loan *loan;

	page->header = (struct events_header){EVENTS_VERSION, EVENTS_PAGE, status, pending->read.header.cookie};
	if (pending->call) {
		/* A reply that finds no buffer is lost, so look for one first. The program repeats its request. */
		status = len_bytes > sizeof *page && weft_loan_get(service->worker, len_bytes, &loan) < 0 ? -WEFT_EAGAIN
													  : 0;
		if (len_bytes > sizeof *page && status == 0)
			weft_loan_release(loan);
		(void)weft_call_reply(pending->call, status, page, len_bytes);
	} else if (service->mesh &&
		   weft_mesh_send(service->mesh, weft_overlay_id(pending->origin), WEFT_EVENT_MESH_SERVICE, page,
				  len_bytes) == -WEFT_EAGAIN &&
		   weft_worker_now(service->worker) < pending->deadline_ns + EVENTS_WAIT_NS) {
		return false;
	}
	free_read(service, pending);
	return true;
}

static void fail_read(struct weft_event_service *service, struct pending_read *pending, int status)
{
	if (!send_page(service, pending, &(struct events_page){0}, sizeof(struct events_page), status))
		free_read(service, pending);
}

static void expect_read(struct weft_event_service *service)
{
	uint64_t now_ns = weft_worker_now(service->worker);

	service->expected_reads = now_ns < service->expected_until_ns ? service->expected_reads + 1 : 1;
	service->expected_until_ns = now_ns + NEXT_READ_NS;
}

/* At the read's deadline. The minimum lets many reads share a sweep. */
static void sweep_later(struct weft_event_service *service, const struct pending_read *pending)
{
	uint64_t now_ns = weft_worker_now(service->worker);

	weft__event_service_wake(service, &service->read_timer, MAX(pending->deadline_ns, now_ns + SWEEP_NS) - now_ns);
}

static void answer(struct weft_event_service *service, struct pending_read *pending)
{
	struct event_subject subject = subject_of(service, pending);
	struct events_page *page = (void *)service->buffer;
	size_t len_bytes = weft__event_store_read(&service->store, &pending->read, weft__event_service_now(service),
						  service->opts.authorize ? weft__event_service_allows : NULL, &subject,
						  page);
	bool is_subscriber = pending->read.may_wait;
	bool has_news = len_bytes > sizeof *page || page->next < page->end || page->after != pending->read.after ||
			page->restarted > page->after;

	for (int i = 0; i < EVENT_CLASSES; i++)
		has_news |= page->dropped[i] > page->after;
	if (pending->read.may_wait && !has_news && weft_worker_now(service->worker) < pending->deadline_ns) {
		pending->read.after = page->next;
		sweep_later(service, pending);
	} else if (!send_page(service, pending, page, len_bytes, 0)) {
		weft__event_service_wake(service, &service->read_timer, EVENTS_MS);
	} else if (is_subscriber) {
		expect_read(service);
	}
}

/* Positions and the wall clock differ once that has stepped. */
static uint64_t position_at(struct weft_event_service *service, uint64_t time_ns)
{
	uint64_t now = weft__event_service_now(service); /* first, so that a pause here skips no event */
	uint64_t wall_ns = weft__event_wall_ns();

	return now - MIN(wall_ns - MIN(time_ns, wall_ns), now - 1);
}

static void start_read(struct weft_event_service *service, struct pending_read *pending)
{
	if (pending->read.header.status == EVENTS_AFTER_IS_TIME)
		pending->read.after = position_at(service, pending->read.after);
	service->expected_reads -= service->expected_reads && pending->read.may_wait;
	weft_list_push_back(&service->waiting, &pending->link);
	answer(service, pending);
}

void weft__event_service_answer_reads(struct weft_timer *timer, void *user)
{
	struct weft_event_service *service = user;

	(void)timer;
	WEFT_LIST_FOR_EACH(at, &service->waiting)
		answer(service, WEFT_CONTAINER_OF(at, struct pending_read, link));
	WEFT_LIST_FOR_EACH(at, &service->forwarded) {
		struct pending_read *pending = WEFT_CONTAINER_OF(at, struct pending_read, link);

		if (weft_worker_now(service->worker) < pending->deadline_ns)
			sweep_later(service, pending);
		else
			fail_read(service, pending, -WEFT_ETIMEDOUT);
	}
}

int weft_event_service_hand_over(struct weft_event_service *service)
{
	weft__event_service_answer_reads(&service->read_timer, service);
	return service->expected_reads && weft_worker_now(service->worker) < service->expected_until_ns ? -WEFT_EAGAIN
													: 0;
}

/* Gives a read that is on no list. */
static int new_read(struct weft_event_service *service, const void *data, size_t len_bytes, struct pending_read **out)
{
	struct pending_read *pending = service->read_count < READS_MAX ? malloc(sizeof *pending) : NULL;

	if (!pending)
		return -WEFT_EAGAIN;
	*pending = (struct pending_read){.deadline_ns = weft_worker_now(service->worker) + EVENTS_WAIT_NS};
	if (!weft__events_read_decode(data, len_bytes, &pending->read)) {
		free(pending);
		return -WEFT_EINVAL;
	}
	pending->deadline_ns += events_extra_wait_ns(&pending->read);
	weft_list_init(&pending->link);
	service->read_count++;
	*out = pending;
	return 0;
}

/* ---- from a local program ---- */

/* A pattern under which nothing may be read is an error, so that a denial does not look like an empty store. */
static bool allows_types(const struct weft_event_service *service, const char *types, uint32_t uid)
{
	for (const char *at = *types ? types : "*"; service->opts.authorize && *at; at += *at == ',') {
		size_t len = strcspn(at, "*,");
		char name[WEFT_EVENT_TYPE_MAX + 2];
		struct weft_access_request request = {.uid = uid, .name = name, .is_prefix = at[len] == '*'};

		snprintf(name, sizeof name, "%.*s", (int)len, at);
		if (*at != '!' && weft__event_service_authorize(service, EVENTS_READ, request) < 0)
			return false;
		at += len + request.is_prefix;
	}
	return true;
}

struct host_search {
	uint64_t id;
	bool is_unreachable;
};

static void match_host(const struct weft_mesh_host *host, void *user)
{
	struct host_search *search = user;

	search->is_unreachable |= host->id == search->id && host->state == WEFT_MESH_UNREACHABLE;
}

static void copy_name(const struct weft_overlay_member *member, void *name)
{
	snprintf(name, WEFT_NAME_MAX + 1, "%s", member->name);
}

/* Just after this host or that one has started, the roster lists it before the overlay does. It has the grace time to appear. */
static bool is_awaited(const struct weft_mesh *mesh, uint64_t host)
{
	struct host_search search = {.id = host};
	char name[WEFT_NAME_MAX + 1];

	if (mesh && !weft_mesh_find(mesh, host, copy_name, name))
		weft_mesh_roster(mesh, match_host, &search);
	return search.is_unreachable;
}

static void forward(struct weft_event_service *service, struct pending_read *pending)
{
	struct events_read *read = &pending->read;
	int rc;

	read->header.cookie = service->next_cookie++;
	pending->deadline_ns = weft_worker_now(service->worker) + FORWARD_TIMEOUT_NS + events_extra_wait_ns(read);
	weft_list_push_back(&service->forwarded, &pending->link);
	rc = service->mesh
		     ? weft_mesh_send(service->mesh, read->host, WEFT_EVENT_MESH_SERVICE, read, events_read_size(read))
		     : -WEFT_EUNREACHABLE;
	if (rc < 0)
		fail_read(service, pending, is_awaited(service->mesh, read->host) ? -WEFT_EAGAIN : rc);
	else
		sweep_later(service, pending);
}

int weft__event_service_read(struct weft_event_service *service, struct weft_rx *rx, uint32_t uid)
{
	struct pending_read *pending;
	int rc = new_read(service, rx->data, rx->len_bytes, &pending);

	if (rc < 0)
		return rc;
	pending->uid = uid;
	rc = allows_types(service, pending->read.filter.types, uid) ? weft_rx_defer(rx, &pending->call) : -WEFT_EACCES;
	if (rc < 0) {
		free_read(service, pending);
	} else if (pending->read.host == service->host) {
		start_read(service, pending);
	} else {
		forward(service, pending);
	}
	return rc;
}

/* ---- from another host ---- */

static void take_read(struct weft_event_service *service, const struct weft_overlay_message *message, uint64_t cookie)
{
	struct pending_read *pending;
	int rc = new_read(service, message->data, message->len_bytes, &pending);

	if (rc == 0 && !weft_mesh_find(service->mesh, message->origin, copy_name, pending->origin)) {
		free_read(service, pending);
		rc = -WEFT_EAGAIN;
	}
	if (rc < 0) {
		const struct events_page page = {.header = {EVENTS_VERSION, EVENTS_PAGE, rc, cookie}};

		(void)weft_mesh_send(service->mesh, message->origin, WEFT_EVENT_MESH_SERVICE, &page, sizeof page);
		return;
	}
	start_read(service, pending);
}

/* The other host checks what its programs emit, but it may lack the rules. Its weftd's own events need no grant. */
static bool may_have_emitted(struct event_subject *emitter, const struct event_record *record)
{
	const char *source = event_record_view(record).source;

	return strcmp(source, "weftd:") == 0 || strncmp(source, EVENT_RULE_SOURCE, strlen(EVENT_RULE_SOURCE)) == 0 ||
	       weft__event_service_allows(record->text, emitter);
}

static void pass_page_on(struct weft_event_service *service, struct pending_read *pending,
			 const struct weft_overlay_message *message)
{
	struct events_page *page = memcpy(service->buffer, message->data, message->len_bytes);
	struct event_subject subject = subject_of(service, pending);
	char host[WEFT_NAME_MAX + 1];
	struct event_subject emitter = {.service = service,
					.kind = EVENTS_EMIT,
					.request = {.member = host, .is_filter = true}};
	size_t len_bytes = sizeof *page;

	if (!weft_mesh_find(service->mesh, message->origin, copy_name, host)) {
		fail_read(service, pending, -WEFT_EAGAIN);
		return;
	}
	if (!weft__events_page_is_valid(page, message->len_bytes)) {
		fail_read(service, pending, -WEFT_EPROTO);
		return;
	}
	for (size_t at = sizeof *page, size; at < message->len_bytes; at += size) {
		const struct event_record *record = (const void *)(service->buffer + at);

		size = event_record_size(record);
		if (!weft__event_service_allows(record->text, &subject) || !may_have_emitted(&emitter, record))
			continue;
		if (len_bytes < at)
			memmove(service->buffer + len_bytes, record, size);
		len_bytes += size;
	}
	send_page(service, pending, page, len_bytes, page->header.status);
}

void weft__event_service_on_message(const struct weft_overlay_message *message, void *user)
{
	struct weft_event_service *service = user;
	struct events_header header;

	if (message->len_bytes < sizeof header || message->len_bytes > EVENTS_PAGE_MAX)
		return;
	memcpy(&header, message->data, sizeof header);
	if (header.version == EVENTS_VERSION && header.kind == EVENTS_READ)
		take_read(service, message, header.cookie);
	if (header.version != EVENTS_VERSION || header.kind != EVENTS_PAGE)
		return;
	WEFT_LIST_FOR_EACH(at, &service->forwarded) {
		struct pending_read *pending = WEFT_CONTAINER_OF(at, struct pending_read, link);

		if (pending->read.header.cookie == header.cookie && pending->read.host == message->origin) {
			pass_page_on(service, pending, message);
			return;
		}
	}
}

void weft__event_service_fail_reads(struct weft_event_service *service, uint64_t host, int status)
{
	WEFT_LIST_FOR_EACH(at, &service->forwarded) {
		struct pending_read *pending = WEFT_CONTAINER_OF(at, struct pending_read, link);

		if (!host || pending->read.host == host)
			fail_read(service, pending, status);
	}
}

void weft__event_service_close_reads(struct weft_event_service *service)
{
	WEFT_LIST_FOR_EACH(at, &service->waiting)
		fail_read(service, WEFT_CONTAINER_OF(at, struct pending_read, link), -WEFT_ECLOSED);
	weft_timer_cancel(service->worker, &service->read_timer);
}
