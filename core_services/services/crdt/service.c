/* SPDX-License-Identifier: Apache-2.0 */
/* Runs a replica on the overlay, and serves the programs of its host. */
#include "crdt/admission.h"
#include "crdt/disk.h"
#include "crdt/neighbours.h"
#include "crdt/problems.h"
#include "crdt/protocol.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>
#include <weft/log.h>
#include <weft/metrics.h>
#include <weft/opts.h>
#include <weft/random.h>
#include <weft/request.h>
#include <weft/state_service.h>
#include <weft_internal/grants.h>

#define ABSENT_WAIT_NS (5000 * CRDT_MS)  /* for a host to return and take the only copy */
#define DAMPED_WAIT_NS (35000 * CRDT_MS) /* hosts of version 0.2 refuse a flapping neighbour for up to 30 s */
#define WAKE_DELAY_NS (2 * CRDT_MS)
#define WAIT_MAX_NS (2000 * CRDT_MS) /* so that watches notice a stalled weftd, and dead ones are forgotten */

_Static_assert(CRDT_MESSAGE_MAX <= WEFT_OVERLAY_MESSAGE_MAX, "a message must fit into the overlay's");

static const char *const metric_names[] = {
	"weft_state_entries",       "weft_state_size_bytes",     "weft_state_replicas",     "weft_state_conflicts",
	"weft_state_repairs_total", "weft_state_rejected_total", "weft_state_disk_failing",
};
#define METRIC_COUNT (sizeof metric_names / sizeof *metric_names)

struct weft_state_service {
	struct weft_state_service_opts opts;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct crdt_problems problems;
	struct weft_mesh *mesh;
	struct weft_timer tick, wake;
	struct weft_list waiters, writers;
	struct crdt_disk *disk; /* NULL without a data directory */
	struct crdt_neighbours neighbours;
	struct crdt_admission admission;
	uint64_t stopping_ns; /* when the hand-over began or last had a neighbour; 0: it has not begun */
	uint64_t announced_changes;
	struct weft_random random;
	struct weft_metric *metrics[METRIC_COUNT];
	struct crdt_replica replica;
	struct state_request_buffer request;
};

struct state_waiter {
	struct weft_list link;
	struct weft_call *call;
	uint64_t version, deadline_ns;
	char pattern[WEFT_STATE_NAME_MAX + 1];
};

/* A change whose reply waits for the disk. */
struct state_writer {
	struct weft_list link;
	struct weft_call *call;
	uint64_t changes;
};

struct state_status_reply {
	struct state_reply header;
	char text[WEFT_ERROR_BYTES];
};

static bool is_durable(const struct weft_state_service *service)
{
	return service->disk && !weft__crdt_disk_is_failing(service->disk);
}

/* Gives the replica, with the time set, and has it ticked after this turn's other work, which then shares one delta. */
static struct crdt_replica *enter(struct weft_state_service *service)
{
	struct timespec wall;

	clock_gettime(CLOCK_REALTIME, &wall);
	service->replica.time = (struct crdt_time){weft_worker_now(service->worker),
						   (uint64_t)wall.tv_sec * 1000 * CRDT_MS + (uint64_t)wall.tv_nsec};
	service->replica.is_discarding = service->stopping_ns && !is_durable(service);
	weft_timer_set(service->worker, &service->tick, 0);
	return &service->replica;
}

static void wake_by(struct weft_state_service *service, uint64_t deadline_ns)
{
	if (!weft_timer_is_set(&service->wake) || deadline_ns < service->wake.deadline_ns)
		weft_timer_set(service->worker, &service->wake, deadline_ns);
}

static void on_tick(struct weft_timer *timer, void *user)
{
	struct weft_state_service *service = user;
	struct crdt_replica *replica = enter(service);
	uint64_t next_ns = weft__crdt_tick(replica);
	const uint64_t values[METRIC_COUNT] = {replica->store.entries.count,
					       replica->store.bytes,
					       replica->store.origins.count,
					       replica->conflicts,
					       replica->repairs,
					       replica->rejected,
					       service->disk && weft__crdt_disk_is_failing(service->disk)};

	weft_timer_cancel(service->worker, timer);
	if (next_ns != WEFT_NEVER)
		weft_timer_set(service->worker, timer, next_ns);
	for (size_t i = 0; i < METRIC_COUNT; i++)
		weft_metric_set(service->metrics[i], (int64_t)values[i]);
	weft__crdt_problems_update(&service->problems, replica);
	if (service->announced_changes != replica->store.changes && !weft_list_empty(&service->waiters))
		wake_by(service, replica->time.now_ns + WAKE_DELAY_NS);
	service->announced_changes = replica->store.changes;
}

static void on_conflict(const struct weft_state_item *item, void *user)
{
	const struct weft_state_service *service = user;
	char correlation[WEFT_EVENT_CORRELATION_MAX + 1];
	json_t *data = json_pack("{ss so* si}", "name", item->name, "key", json_string(item->key), "values",
				 (int)item->conflicts + 1);
	char *text = json_dumps(data, JSON_COMPACT);

	snprintf(correlation, sizeof correlation, "%.*s", WEFT_EVENT_CORRELATION_MAX, item->name);
	if (text && service->opts.on_event)
		service->opts.on_event(&(struct weft_event){"weft.state.conflict", correlation, text,
							    .len_bytes = strlen(text)},
				       service->opts.user);
	free(text);
	json_decref(data);
}

/* ---- the overlay ---- */

/* Anti-entropy makes up for whatever is not sent. */
static void send_message(uint64_t to, const void *data, size_t len_bytes, void *user)
{
	struct weft_state_service *service = user;
	struct neighbour_sample sample = {&service->random, {to}, to != CRDT_NEIGHBOURS};

	if (!service->mesh)
		return;
	if (to == CRDT_EVERYONE) {
		(void)weft_mesh_broadcast(service->mesh, WEFT_STATE_MESH_SERVICE, data, len_bytes);
		return;
	}
	if (to == CRDT_NEIGHBOURS)
		weft_mesh_members(service->mesh, weft__crdt_sample_neighbour, &sample);
	for (size_t i = 0; i < MIN(sample.count, CRDT_FANOUT); i++)
		(void)weft_mesh_send(service->mesh, sample.ids[i], WEFT_STATE_MESH_SERVICE, data, len_bytes);
}

static int check(uint64_t from, const struct crdt_record *record, void *user)
{
	struct weft_state_service *service = user;

	return weft__crdt_check(&service->admission, &service->opts, service->mesh, &service->replica, from, record);
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	struct crdt_replica *replica = enter(user);

	if (message->missed)
		weft__crdt_expedite(replica);
	weft__crdt_receive(replica, message->origin, message->data, message->len_bytes);
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	if (member->state == WEFT_OVERLAY_ALIVE)
		weft__crdt_expedite(enter(user));
}

static void on_writable(void *user)
{
	weft__crdt_expedite(enter(user));
}

int weft_state_service_attach(struct weft_state_service *service, struct weft_mesh *mesh)
{
	const struct weft_mesh_service calls = {sizeof calls, on_message, on_member, on_writable, .user = service};
	int rc;

	if (service->mesh)
		(void)weft_mesh_serve(service->mesh, WEFT_STATE_MESH_SERVICE, NULL);
	rc = mesh ? weft_mesh_serve(mesh, WEFT_STATE_MESH_SERVICE, &calls) : 0;
	service->mesh = rc == 0 ? mesh : NULL;
	return rc;
}

int weft_state_service_catch_up(struct weft_state_service *service, const uint64_t *peers, size_t peer_count)
{
	return weft__crdt_catch_up(&service->neighbours, enter(service), service->mesh, peers, peer_count);
}

int weft_state_service_hand_over(struct weft_state_service *service)
{
	struct crdt_neighbours *neighbours = &service->neighbours;
	struct crdt_replica *replica = enter(service);

	if (!service->stopping_ns) {
		service->stopping_ns = replica->time.now_ns;
		*neighbours = (struct crdt_neighbours){.direction = CRDT_HAND_OVER};
	}
	if (!replica->store.origins.count)
		return 0;
	if (weft__crdt_neighbours_step(neighbours, replica, service->mesh)) {
		service->stopping_ns = replica->time.now_ns;
		return -WEFT_EAGAIN;
	}
	if (neighbours->synced_count)
		return 0;
	if (neighbours->has_reachable && !neighbours->tried_count &&
	    replica->time.now_ns < service->stopping_ns + DAMPED_WAIT_NS)
		return -WEFT_EAGAIN;
	if (is_durable(service) && (neighbours->has_absent || neighbours->tried_count))
		weft_log(WEFT_LOG_WARN, "weftd",
			 "no other host has confirmed the replicated data: keep the data directory");
	if (is_durable(service))
		return 0;
	if (neighbours->has_absent && replica->time.now_ns < service->stopping_ns + ABSENT_WAIT_NS)
		return -WEFT_EAGAIN;
	return weft_set_error(WEFT_EUNREACHABLE, "it is not on disk, and no host that will keep it answers");
}

bool weft_state_service_is_replicated(const struct weft_state_service *service)
{
	return !service->replica.store.origins.count || service->neighbours.synced_count;
}

/* ---- programs ---- */

static size_t encode_status(int status, struct state_status_reply *reply)
{
	reply->header = (struct state_reply){.status = status};
	snprintf(reply->text, sizeof reply->text, "%s", status < 0 ? weft_last_error() : "");
	return sizeof reply->header + strlen(reply->text);
}

static void on_change(const struct crdt_record *record, void *user)
{
	struct weft_state_service *service = user;

	if (service->disk)
		weft__crdt_disk_add(service->disk, record);
}

static bool is_saving(uint64_t changes, void *user)
{
	const struct weft_state_service *service = user;

	return service->disk && weft__crdt_disk_status(service->disk, changes) == -WEFT_EAGAIN;
}

static void on_disk_progress(void *user)
{
	struct weft_state_service *service = user;
	struct state_status_reply reply;

	WEFT_LIST_FOR_EACH(at, &service->writers) {
		struct state_writer *writer = WEFT_CONTAINER_OF(at, struct state_writer, link);
		int rc = weft__crdt_disk_status(service->disk, writer->changes);

		if (rc == -WEFT_EAGAIN)
			return;
		(void)weft_call_reply(writer->call, 0, &reply, encode_status(rc, &reply)); /* or it times out */
		weft_list_remove(at);
		free(writer);
	}
}

static int acknowledge(struct weft_state_service *service, struct weft_rx *rx)
{
	uint64_t changes = service->replica.store.changes;
	int rc = service->disk ? weft__crdt_disk_status(service->disk, changes) : 0;

	if (rc == -WEFT_EAGAIN) {
		struct state_writer *writer = malloc(sizeof *writer);

		if (writer && weft_rx_defer(rx, &writer->call) == 0) {
			writer->changes = changes;
			weft_list_push_back(&service->writers, &writer->link);
			return 0;
		}
		free(writer);
		weft__crdt_disk_flush(service->disk); /* the reply cannot wait, so the worker must */
		rc = weft__crdt_disk_status(service->disk, changes);
	}
	if (rc == 0) /* a failure must not make the program repeat the change */
		(void)weft_reply(rx, &(struct state_reply){0}, sizeof(struct state_reply));
	return rc;
}

static void finish_waiter(struct state_waiter *waiter)
{
	(void)weft_call_reply(waiter->call, -WEFT_EAGAIN, NULL, 0); /* or it times out */
	weft_list_remove(&waiter->link);
	free(waiter);
}

static void on_wake(struct weft_timer *timer, void *user)
{
	struct weft_state_service *service = user;

	(void)timer;
	WEFT_LIST_FOR_EACH(at, &service->waiters) {
		struct state_waiter *waiter = WEFT_CONTAINER_OF(at, struct state_waiter, link);

		if (weft_worker_now(service->worker) >= waiter->deadline_ns ||
		    weft__crdt_version(&service->replica.store, waiter->pattern) != waiter->version)
			finish_waiter(waiter);
		else
			wake_by(service, waiter->deadline_ns);
	}
}

static int add_waiter(struct weft_state_service *service, struct weft_rx *rx, const char *pattern, uint64_t version)
{
	struct state_waiter *waiter = malloc(sizeof *waiter);

	if (!waiter || weft_rx_defer(rx, &waiter->call) < 0) {
		free(waiter);
		return weft_set_error(WEFT_EBUSY, "weftd has too many watches: close some, or use a wider pattern");
	}
	waiter->version = version;
	waiter->deadline_ns = weft_worker_now(service->worker) + WAIT_MAX_NS;
	stpcpy(waiter->pattern, pattern);
	weft_list_push_back(&service->waiters, &waiter->link);
	wake_by(service, waiter->deadline_ns);
	return 0;
}

static int authorize(const struct weft_state_service *service, struct weft_access_request request)
{
	static const struct weft__grant grants[] = {WEFT__STATE_GRANTS(WEFT__GRANT_ROW)};

	return weft__grant_check(WEFT__GRANT_OF(grants, service->request.header.operation), request,
				 service->opts.authorize, service->opts.user);
}

struct state_reader {
	const struct weft_state_service *service;
	uint32_t uid;
	FILE *stream;
	const char *name; /* the last that was checked */
	bool is_allowed;
};

static void append_item(const struct weft_state_item *item, void *user)
{
	struct state_reader *reader = user;
	union crdt_record_buffer buffer;

	if (strcmp(reader->name, item->name) != 0) {
		reader->name = item->name;
		reader->is_allowed = authorize(reader->service, (struct weft_access_request){.uid = reader->uid,
											     .name = item->name,
											     .is_filter = true}) == 0;
	}
	if (reader->is_allowed && weft__crdt_encode(item, &buffer) == 0)
		fwrite(&buffer, buffer.record.size, 1, reader->stream);
}

static int get(struct weft_state_service *service, struct weft_rx *rx, uint32_t uid, const char *pattern)
{
	const struct state_reply header = {0, weft__crdt_version(&service->replica.store, pattern)};
	struct state_reader reader = {service, uid, .name = ""};
	size_t len_bytes;
	char *reply = NULL;
	int rc;

	if (header.version == service->request.header.known)
		return add_waiter(service, rx, pattern, header.version);
	reader.stream = open_memstream(&reply, &len_bytes);
	if (reader.stream) {
		fwrite(&header, sizeof header, 1, reader.stream);
		weft__crdt_read(&service->replica.store, pattern, (enum weft_state_rule)service->request.header.rule,
				append_item, &reader);
	}
	if (!reader.stream || (ferror(reader.stream) != 0) + (fclose(reader.stream) != 0))
		rc = weft_set_error(WEFT_ENOMEM, "%s: weftd has no memory for the result", pattern);
	else if (len_bytes > STATE_REPLY_MAX)
		rc = weft_set_error(WEFT_EMSGSIZE, "%s: the result exceeds 16 MiB: use a narrower pattern", pattern);
	else
		rc = weft_reply(rx, reply, len_bytes);
	free(reply);
	return rc;
}

static int serve(struct weft_state_service *service, struct weft_rx *rx)
{
	const struct state_request *request = &service->request.header;
	const struct crdt_record *entry = NULL;
	struct weft_state_item item;
	uint32_t uid;
	int rc;

	/* A peer can send to any worker of the node, and other hosts must go through the overlay. */
	if (rx->worker != service->worker || weft_rx_uid(rx, &uid) < 0 || uid == UINT32_MAX)
		return weft_set_error(WEFT_EACCES, "weftd serves replicated data only to programs on its host");
	if (rx->len_bytes >= sizeof *request && rx->len_bytes <= sizeof service->request) {
		memcpy(&service->request, rx->data, rx->len_bytes);
		entry = weft__crdt_decode(&service->request.item, rx->len_bytes - sizeof *request);
	}
	if (!entry || entry->type == CRDT_REMOVAL || request->version != CRDT_VERSION ||
	    request->operation > STATE_REMOVE || request->rule > WEFT_STATE_MAX)
		return weft_set_error(WEFT_EVERSION, "weftd does not understand this request: upgrade it");
	item = weft__crdt_item(entry);
	if (request->operation == STATE_GET && strchr(item.name, '*'))
		return get(service, rx, uid, item.name);
	rc = authorize(service, (struct weft_access_request){.uid = uid, .name = item.name});
	if (rc < 0 || request->operation == STATE_GET)
		return rc ?: get(service, rx, uid, item.name);
	if (service->stopping_ns) /* the program retries, and reaches the next weftd */
		return weft_set_error(WEFT_EAGAIN, "weftd is stopping");
	rc = request->operation == STATE_WRITE ? weft__crdt_write(enter(service), &item)
					       : weft__crdt_remove(enter(service), item.name, item.key);
	return rc ?: acknowledge(service, rx);
}

static void on_request(struct weft_rx *rx, void *user)
{
	int rc = rx->is_request ? serve(user, rx) : 0;
	struct state_status_reply reply;
	size_t len_bytes = rc < 0 ? encode_status(rc, &reply) : 0;

	if (rc < 0 && weft_reply(rx, &reply, len_bytes) < 0)
		(void)weft_reply_error(rx, rc);
}

int weft_state_service_open(struct weft_node *node, struct weft_worker *worker,
			    const struct weft_state_service_opts *opts, struct weft_state_service **out)
{
	struct weft_state_service *service = calloc(1, sizeof *service);
	const struct weft_label label = {"node", weft_node_name(node)};
	struct weft_metric_opts metric = {.size = sizeof metric, .label_count = 1, .labels = &label};
	int rc;

	if (!service)
		return weft_set_error(WEFT_ENOMEM, "no memory for replicated data");
	service->opts.size = sizeof service->opts;
	service->worker = worker;
	service->replica.host = weft_node_name(node);
	service->replica.send = send_message;
	service->replica.on_conflict = on_conflict;
	service->replica.on_change = on_change;
	service->replica.check = check;
	service->replica.is_saving = is_saving;
	service->replica.user = service;
	weft_list_init(&service->waiters);
	weft_list_init(&service->writers);
	weft_timer_init(&service->tick, on_tick, service);
	weft_timer_init(&service->wake, on_wake, service);
	rc = weft_opts_take(&service->opts, sizeof service->opts, opts, "weft_state_service_opts");
	rc = rc ?: weft_random_system(&service->replica.id) ?: weft__daemon_channel_get(node, &weft__crdt_channel, &service->channel);
	for (size_t i = 0; rc == 0 && i < METRIC_COUNT; i++) {
		metric.name = metric_names[i];
		rc = weft_metric_open(&metric, &service->metrics[i]);
	}
	if (rc == 0 && service->opts.data_dir)
		rc = weft__crdt_disk_open(service->opts.data_dir, enter(service), worker, on_disk_progress,
					  &service->disk);
	if (rc < 0) {
		weft_state_service_close(&service);
		return rc;
	}
	weft_random_seed(&service->random, service->replica.id);
	weft_channel_handle(service->channel, on_request, service);
	*out = service;
	return 0;
}

void weft_state_service_close(struct weft_state_service **service_ptr)
{
	struct weft_state_service *service = *service_ptr;

	if (!service)
		return;
	weft_state_service_attach(service, NULL);
	weft__crdt_disk_close(&service->disk);
	WEFT_LIST_FOR_EACH(at, &service->waiters)
		finish_waiter(WEFT_CONTAINER_OF(at, struct state_waiter, link));
	if (service->channel) {
		weft_channel_handle(service->channel, NULL, NULL);
		weft__daemon_channel_put(service->channel);
	}
	weft_timer_cancel(service->worker, &service->tick);
	weft_timer_cancel(service->worker, &service->wake);
	for (size_t i = 0; i < METRIC_COUNT; i++)
		weft_metric_close(&service->metrics[i]);
	weft__crdt_store_fini(&service->replica.store);
	free(service);
	*service_ptr = NULL;
}
