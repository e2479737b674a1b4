/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members that frames are sent to. Each has a sender and a bounded queue per class, opened by the first frame and closed
 * when unused. A failure is reported from the timer, because the overlay must not be entered from inside its own send.
 */
#include "mesh/mesh.h"

#include <stdio.h>
#include <sys/param.h>
#include <weft_internal/backoff.h>

#define QUEUE_MAX_BYTES (256u << 10)
#define UNUSED_NS (30000 * OVERLAY_MS)
#define BACKOFF_MIN_NS (2 * OVERLAY_MS)
#define BACKOFF_MAX_NS (100 * OVERLAY_MS)
#define BACKOFF_NO_OVERLAY_MAX_NS (20000 * OVERLAY_MS)

struct mesh_frame {
	struct weft_list link;
	size_t len_bytes;
	uint8_t data[];
};

struct mesh_queue {
	struct mesh_peer *peer;
	struct weft_sender *sender;
	struct weft_list frames;
	size_t len_bytes;
	uint64_t progress_ns; /* when a frame last left, or began to wait in the empty queue */
	bool is_full;         /* the overlay waits for weft__overlay_writable */
};

struct mesh_peer {
	struct weft_mesh *mesh;
	struct weft_hash_node by_id;
	struct weft_list link;
	uint64_t id;
	uint64_t addresses_hash; /* of those that its senders were opened with */
	struct mesh_queue queues[OVERLAY_CLASS_COUNT];
	uint64_t connect_ns; /* no sender is opened before this */
	uint64_t backoff_ns;
	int error;    /* of the last attempt to connect */
	bool is_down; /* and the overlay has yet to be told */
};

static uint64_t now_of(const struct weft_mesh *mesh)
{
	return mesh->overlay.context.now_ns;
}

static uint64_t hash_of(const struct weft_mesh *mesh, uint64_t id)
{
	return weft_hash_table_hash(&mesh->peers_by_id, &id, sizeof id);
}

static struct mesh_peer *find(const struct weft_mesh *mesh, uint64_t id)
{
	WEFT_HASH_FOR_EACH(node, &mesh->peers_by_id, hash_of(mesh, id))
		if (WEFT_CONTAINER_OF(node, struct mesh_peer, by_id)->id == id)
			return WEFT_CONTAINER_OF(node, struct mesh_peer, by_id);
	return NULL;
}

static struct mesh_peer *add(struct weft_mesh *mesh, uint64_t id)
{
	struct mesh_peer *peer;

	if (!weft_hash_table_reserve(&mesh->peers_by_id, mesh->peers_by_id.count + 1))
		return NULL;
	peer = malloc(sizeof *peer);
	if (!peer)
		return NULL;
	*peer = (struct mesh_peer){.mesh = mesh, .id = id};
	for (unsigned int i = 0; i < OVERLAY_CLASS_COUNT; i++) {
		peer->queues[i].peer = peer;
		weft_list_init(&peer->queues[i].frames);
	}
	weft_hash_table_insert(&mesh->peers_by_id, &peer->by_id, hash_of(mesh, id));
	weft_list_push_back(&mesh->peers, &peer->link);
	weft__mesh_wake_at(mesh, now_of(mesh) + UNUSED_NS);
	return peer;
}

static void disconnect(struct mesh_peer *peer)
{
	for (struct mesh_queue *queue = peer->queues; queue < peer->queues + OVERLAY_CLASS_COUNT; queue++) {
		weft_sender_close(&queue->sender);
		WEFT_LIST_FOR_EACH(at, &queue->frames)
			free(WEFT_CONTAINER_OF(at, struct mesh_frame, link));
		weft_list_init(&queue->frames);
		queue->len_bytes = 0;
	}
}

static void drop(struct mesh_peer *peer)
{
	disconnect(peer);
	weft_hash_table_remove(&peer->mesh->peers_by_id, &peer->by_id);
	weft_list_remove(&peer->link);
	free(peer);
}

static void fail(struct mesh_peer *peer)
{
	disconnect(peer);
	peer->is_down = true;
	weft__mesh_wake_at(peer->mesh, now_of(peer->mesh));
}

/* A node without the overlay's worker stays so until it restarts, and then it makes contact itself. */
static void fail_to_connect(struct mesh_peer *peer, int error)
{
	uint64_t max_ns = error == -WEFT_ENOENT ? BACKOFF_NO_OVERLAY_MAX_NS : BACKOFF_MAX_NS;

	peer->error = error;
	peer->connect_ns = now_of(peer->mesh) + weft__backoff_next(&peer->backoff_ns, BACKOFF_MIN_NS, max_ns,
								   peer->mesh->overlay.context.id + now_of(peer->mesh));
	fail(peer);
}

/* ---- sending ---- */

/* False: the frame has to wait. */
static bool transmit(struct mesh_queue *queue, const void *data, size_t len_bytes)
{
	struct mesh_peer *peer = queue->peer;
	static const struct weft_send_opts control = {.size = sizeof control, .flags = WEFT_NO_THROTTLE};
	int rc = queue == &peer->queues[OVERLAY_DATA] ? weft_send_more(queue->sender, data, len_bytes)
						      : weft_send_with(queue->sender, data, len_bytes, &control);

	if (rc == 0)
		queue->progress_ns = now_of(peer->mesh);
	else if (rc != -WEFT_EAGAIN)
		fail(peer);
	return rc == 0;
}

static void report_writable(struct mesh_queue *queue)
{
	struct weft_mesh *mesh = queue->peer->mesh;

	if (!queue->is_full)
		return;
	queue->is_full = false;
	if (queue == &queue->peer->queues[OVERLAY_PRIORITY])
		mesh->overlay.context.io.on_writable(mesh);
	else
		weft__overlay_writable(&mesh->overlay, queue->peer->id);
}

static void drain(struct mesh_queue *queue)
{
	while (!weft_list_empty(&queue->frames)) {
		struct mesh_frame *frame = WEFT_CONTAINER_OF(queue->frames.next, struct mesh_frame, link);

		if (!transmit(queue, frame->data, frame->len_bytes))
			return;
		queue->len_bytes -= sizeof *frame + frame->len_bytes;
		weft_list_remove(&frame->link);
		free(frame);
	}
	report_writable(queue);
}

static void on_sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct mesh_queue *queue = user;
	struct mesh_peer *peer = queue->peer;

	(void)sender;
	weft__mesh_begin(peer->mesh);
	if (event == WEFT_SENDER_FAILED) {
		fail_to_connect(peer, cause);
	} else if (event == WEFT_SENDER_LOST) {
		fail(peer);
	} else {
		peer->error = 0;
		peer->backoff_ns = 0;
		drain(queue);
	}
	weft__mesh_end(peer->mesh);
}

/* The addresses go with the sender: what the node knows for the name belongs to the application. */
static int open_sender(struct mesh_queue *queue)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = on_sender_event, .user = queue};
	struct mesh_peer *peer = queue->peer;
	struct weft_mesh *mesh = peer->mesh;
	struct weft_overlay_member member;
	char name[2 * WEFT_NAME_MAX + 2];

	if (weft__mesh_excludes(mesh, peer->id) || !weft__overlay_locate(&mesh->overlay, peer->id, &member))
		return -WEFT_EUNREACHABLE;
	snprintf(name, sizeof name, "%s%s%s", member.name, *mesh->worker_name ? "/" : "", mesh->worker_name);
	if (*member.addresses) {
		opts.addresses = member.addresses;
		opts.peer_id = WEFT_ANY_PEER_ID;
	}
	/* One link for both directions saves a handshake, and lets replies carry the acknowledgements. */
	if (mesh->rx && member.boot_id == mesh->overlay.sender_boot_id)
		opts.inbound_incarnation = mesh->rx->peer_incarnation;
	else /* the handshake tells the incarnation, if the member connects to us at the same time */
		opts.inbound_incarnation = UINT64_MAX;
	peer->addresses_hash = weft_hash_string(member.addresses);
	return weft_sender_open(mesh->worker, mesh->channels[queue - peer->queues], name, &opts, &queue->sender);
}

static void connect_when_due(struct mesh_peer *peer)
{
	for (struct mesh_queue *queue = peer->queues; queue < peer->queues + OVERLAY_CLASS_COUNT; queue++) {
		int rc;

		if (queue->sender || weft_list_empty(&queue->frames))
			continue;
		if (now_of(peer->mesh) < peer->connect_ns)
			weft__mesh_wake_at(peer->mesh, peer->connect_ns);
		else if ((rc = open_sender(queue)) < 0)
			fail_to_connect(peer, rc);
	}
}

static void enqueue(struct mesh_queue *queue, const void *data, size_t len_bytes)
{
	struct mesh_frame *frame = malloc(sizeof *frame + len_bytes);
	struct mesh_peer *peer = queue->peer;

	if (!frame) {
		fail(peer);
		return;
	}
	if (!queue->len_bytes)
		queue->progress_ns = now_of(peer->mesh);
	frame->len_bytes = len_bytes;
	memcpy(frame->data, data, len_bytes);
	weft_list_push_back(&queue->frames, &frame->link);
	queue->len_bytes += sizeof *frame + len_bytes;
	connect_when_due(peer);
}

static int send_unqueued(struct mesh_queue *queue, const void *data, size_t len_bytes)
{
	struct mesh_peer *peer = queue->peer;

	if (!queue->sender && (peer->is_down || now_of(peer->mesh) < peer->connect_ns || open_sender(queue) < 0))
		return -WEFT_EUNREACHABLE;
	if (weft_sender_status(queue->sender) < 0)
		return -WEFT_EUNREACHABLE;
	if (transmit(queue, data, len_bytes))
		return 0;
	queue->is_full = !peer->is_down;
	return queue->is_full ? -WEFT_EAGAIN : -WEFT_EUNREACHABLE;
}

/* A new process can refute the death of one at another address only if the reply reaches it, and the old link may still be up. */
static bool has_moved(const struct mesh_peer *peer)
{
	struct weft_overlay_member member;

	return weft__membership_find(peer->mesh->overlay.membership, peer->id, &member) &&
	       member.state > WEFT_OVERLAY_SUSPECT && weft__overlay_locate(&peer->mesh->overlay, peer->id, &member) &&
	       *member.addresses && weft_hash_string(member.addresses) != peer->addresses_hash;
}

int weft__mesh_peers_send(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
			  unsigned int iov_count)
{
	struct weft_mesh *mesh = user;
	struct weft__encoder frame = WEFT__ENCODER(mesh->outbound);
	struct mesh_peer *peer = find(mesh, to) ?: add(mesh, to);
	struct mesh_queue *queue;

	if (!peer)
		return weft_set_error_static(WEFT_ENOMEM, "no memory for a link of the overlay");
	queue = &peer->queues[class];
	if (class == OVERLAY_CONTROL && mesh->rx && queue->sender && has_moved(peer))
		fail(peer);
	if (queue->len_bytes >= QUEUE_MAX_BYTES) {
		queue->is_full = true;
		return weft_set_error_static(WEFT_EAGAIN, "the queue to a member is full: try again at on_writable");
	}
	for (unsigned int i = 0; i < iov_count; i++)
		weft__encode_bytes(&frame, iov[i].iov_base, iov[i].iov_len);
	WEFT_ASSERT(!frame.failed);
	if (class == OVERLAY_PRIORITY)
		return send_unqueued(queue, frame.buffer, frame.len_bytes);
	if (queue->sender && !queue->len_bytes && transmit(queue, frame.buffer, frame.len_bytes))
		return 0;
	if (!peer->is_down) /* else it is one of the frames that the coming weft__overlay_link_down reports */
		enqueue(queue, frame.buffer, frame.len_bytes);
	return 0;
}

/* ---- upkeep ---- */

void weft__mesh_peers_heard(struct weft_mesh *mesh, const char *name)
{
	struct mesh_peer *peer = find(mesh, weft_overlay_id(name));

	if (!peer || peer->connect_ns <= now_of(mesh))
		return;
	peer->connect_ns = 0;
	connect_when_due(peer);
}

/* At its old address the new process resets the link. Elsewhere nothing would, until the peer timeout. */
void weft__mesh_peers_restarted(struct weft_mesh *mesh, const struct weft_overlay_member *member)
{
	struct mesh_peer *peer = find(mesh, member->id);

	if (!peer)
		return;
	peer->connect_ns = 0;
	weft__mesh_wake_at(mesh, now_of(mesh));
	if (peer->addresses_hash != weft_hash_string(member->addresses) &&
	    (peer->queues[OVERLAY_CONTROL].sender || peer->queues[OVERLAY_DATA].sender ||
	     peer->queues[OVERLAY_PRIORITY].sender))
		fail(peer);
}

static int compare_ids(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

	return (x > y) - (x < y);
}

bool weft__mesh_excludes(const struct weft_mesh *mesh, uint64_t member)
{
	return mesh->excluded_count &&
	       bsearch(&member, mesh->excluded, mesh->excluded_count, sizeof member, compare_ids);
}

int weft__mesh_peers_exclude(struct weft_mesh *mesh, const uint64_t *members, size_t count)
{
	uint64_t *sorted = calloc(count ?: 1, sizeof *sorted), *old = mesh->excluded;
	size_t old_count = mesh->excluded_count;

	if (!sorted)
		return weft_set_error_static(WEFT_ENOMEM, "no memory for the excluded members");
	for (size_t i = 0; i < count; i++) {
		struct mesh_peer *peer = find(mesh, members[i]);

		sorted[i] = members[i];
		if (peer)
			fail(peer);
	}
	qsort(sorted, count, sizeof *sorted, compare_ids);
	mesh->excluded = sorted;
	mesh->excluded_count = count;
	for (size_t i = 0; i < old_count; i++)
		if (!weft__mesh_excludes(mesh, old[i]))
			weft__mesh_services_readmit(mesh, old[i]);
	free(old);
	return 0;
}

static void report_down(struct mesh_peer *peer)
{
	peer->is_down = false;
	weft__overlay_link_down(&peer->mesh->overlay, peer->id);
	for (unsigned int i = 0; i < OVERLAY_CLASS_COUNT; i++)
		report_writable(&peer->queues[i]);
}

static bool is_idle(const struct mesh_queue *queue)
{
	return now_of(queue->peer->mesh) >= MAX(queue->progress_ns, queue->peer->connect_ns) + UNUSED_NS;
}

void weft__mesh_peers_tick(struct weft_mesh *mesh)
{
	WEFT_LIST_FOR_EACH(at, &mesh->peers) {
		struct mesh_peer *peer = WEFT_CONTAINER_OF(at, struct mesh_peer, link);
		const struct mesh_queue *control = &peer->queues[OVERLAY_CONTROL], *data = &peer->queues[OVERLAY_DATA];
		const struct mesh_queue *priority = &peer->queues[OVERLAY_PRIORITY];

		if (peer->is_down)
			report_down(peer);
		else if ((control->len_bytes && is_idle(control)) || (data->len_bytes && is_idle(data)))
			fail_to_connect(peer, -WEFT_ETIMEDOUT);
		else if (is_idle(control) && is_idle(data) && is_idle(priority) && !priority->is_full)
			drop(peer);
		else
			connect_when_due(peer);
	}
	if (!weft_list_empty(&mesh->peers))
		weft__mesh_wake_at(mesh, now_of(mesh) + UNUSED_NS / 2);
}

void weft__mesh_peers_close(struct weft_mesh *mesh)
{
	WEFT_LIST_FOR_EACH(at, &mesh->peers)
		drop(WEFT_CONTAINER_OF(at, struct mesh_peer, link));
	free(mesh->excluded);
	weft_hash_table_fini(&mesh->peers_by_id, NULL);
}

int weft_mesh_link_error(const struct weft_mesh *mesh, uint64_t member)
{
	const struct mesh_peer *peer = find(mesh, member);

	return peer ? peer->error : 0;
}
