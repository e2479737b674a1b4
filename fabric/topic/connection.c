/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connections to the other sessions of the host.
 */
#include "topic/connection.h"

#include "topic/bridge.h"
#include "topic/required.h"

#include <errno.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <weft/os.h>

#define HELLO_MAGIC UINT32_C(0x31706f74) /* "top1" */
#define HELLO_UIDS_MAX 8192u
#define PROBE_NS UINT64_C(20000000) /* before the snapshot of a silent session is read */
#define LISTEN_RETRY_NS UINT64_C(500000000)
#define FRAMES_PER_EVENT 256u

static void hang_up(struct connection *connection)
{
	if (connection->watch.fd < 0)
		return;
	if (topic_is_bridge(&connection->peer) && connection->first == connection && !connection->endpoint->is_closing)
		weft_log(WEFT_LOG_WARN, "fallback", "weftd has gone; topics stay on this host until it returns");
	if (connection->may_refuse && !connection->first && !connection->endpoint->is_closing)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "weftd refuses user %u, which is not in its allowed_uids; topics stay on this host",
			 (unsigned int)geteuid());
	weft_worker_remove_fd(connection->endpoint->worker, &connection->watch);
	shutdown(connection->watch.fd, SHUT_RDWR); /* a forked child may have the socket too */
	close(connection->watch.fd);
	connection->watch.fd = connection->socket_fd = -1;
	weft__topic_discovered(connection);
	if (connection->slot == TOPIC_BRIDGE_SLOT && !connection->first) /* it has ended before its hello */
		weft__topic_saved_will_begin(connection->endpoint);
}

static void connection_free(struct connection *connection)
{
	hang_up(connection);
	weft__topic_local_unwatch(connection);
	if (connection->socket_fd >= 0)
		close(connection->socket_fd);
	weft_list_remove(&connection->link);
	weft__topic_wills_free(connection);
	free(connection->snapshot);
	free(connection);
}

static int refuse_frame(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	(void)route, (void)frame, (void)len_bytes;
	return -WEFT_EAGAIN;
}

static int refuse_control_frame(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	return refuse_frame(&(struct topic_route){.peer = peer}, frame, len_bytes);
}

/* A session keeps the state of its bridge for the next one. */
static void remove_peer(struct connection *connection)
{
	static const struct topic_transport absent = {.send = refuse_frame, .send_control = refuse_control_frame};
	struct topic_endpoint *endpoint = connection->endpoint;
	struct topic_core *core = &endpoint->core;

	core->now_ns = weft_worker_renew_now(endpoint->worker);
	if (!topic_is_bridge(&connection->peer) || core->is_bridge || endpoint->is_closing ||
	    topic_is_away(&endpoint->absent_bridge)) {
		weft__topic_peer_remove(core, &connection->peer);
		return;
	}
	hang_up(connection);
	endpoint->absent_bridge.transport = &absent;
	weft__topic_peer_move(core, &connection->peer, &endpoint->absent_bridge);
	weft__topic_peer_suspend(core, &endpoint->absent_bridge);
	core->has_lost_bridge = true;
	weft__topic_saved_will_begin(endpoint);
}

void weft__topic_connection_close(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;

	if (connection->first == connection) {
		WEFT_LIST_FOR_EACH(at, &endpoint->connections)
			if (CONNECTION(at)->first == connection && CONNECTION(at) != connection)
				connection_free(CONNECTION(at));
		remove_peer(connection);
		weft_hash_table_remove(&endpoint->peers, &connection->by_incarnation);
		for (unsigned int i = 0; i <= TOPIC_DATA_WORKERS_MAX; i++)
			weft_sender_close(&connection->senders[i]);
		if (endpoint->bridge && !endpoint->core.data_worker)
			weft__topic_shards_session_end(connection);
	}
	connection_free(connection);
}

void weft__topic_connection_drain_and_close(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;
	ssize_t len;

	endpoint->is_draining = true;
	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		while (CONNECTION(at)->first == connection && CONNECTION(at)->watch.fd >= 0 &&
		       (len = weft__topic_domain_read(CONNECTION(at)->watch.fd, endpoint->input,
						      sizeof endpoint->input)) > 0)
			weft__topic_local_receive(connection, endpoint->input, (size_t)len);
	weft__topic_wills_execute(connection);
	endpoint->is_draining = false;
	weft__topic_connection_close(connection);
}

/* ---- the sockets ---- */

/* The hello of a new bridge may be read before the end of the previous one. */
static struct connection *find_dead_bridge(const struct topic_endpoint *endpoint)
{
	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if (CONNECTION(at)->first == CONNECTION(at) && topic_is_bridge(&CONNECTION(at)->peer) &&
		    !is_alive(CONNECTION(at)))
			return CONNECTION(at);
	return NULL;
}

static bool add_peer(struct connection *connection)
{
	struct topic_endpoint *endpoint = connection->endpoint;
	struct connection *previous = topic_is_bridge(&connection->peer) ? find_dead_bridge(endpoint) : NULL;

	if (previous)
		weft__topic_connection_drain_and_close(previous);
	if (!topic_is_bridge(&connection->peer) || !topic_is_away(&endpoint->absent_bridge))
		return weft__topic_peer_add(topic_endpoint_core(endpoint), &connection->peer);
	endpoint->core.has_lost_bridge = false;
	weft__topic_peer_move(&endpoint->core, &endpoint->absent_bridge, &connection->peer);
	weft__topic_peer_resume(topic_endpoint_core(endpoint), &connection->peer, true);
	return true;
}

static bool accept_hello(struct connection *connection, struct weft__decoder *in)
{
	struct topic_endpoint *endpoint = connection->endpoint;
	uint64_t magic = weft__decode_uint(in, 4), incarnation = weft__decode_uint(in, 8);
	struct connection *first = find(endpoint, incarnation);

	connection->incarnation = incarnation;
	connection->node_id = weft__decode_uint(in, 8);
	connection->peer.kind = weft__decode_uint(in, 1) ? TOPIC_PEER_BRIDGE : TOPIC_PEER_PLAIN;
	weft__decode_text(in, connection->name, sizeof connection->name);
	connection->peer.allowed_uids = *in;
	if (in->failed || magic != HELLO_MAGIC || !weft_hash_table_reserve(&endpoint->peers, endpoint->peers.count + 1))
		return false;
	if (first && first->peer.uid != connection->peer.uid) /* it would get the other's rights */
		return false;
	/* A new session's hello may be read before the hang-up of the previous one. */
	if (first && first->watch.fd >= 0 && (is_alive(first) || !is_alive(connection))) {
		connection->first = first;
		return true;
	}
	if (first) /* it has opened a new session on the same node */
		weft__topic_connection_drain_and_close(first);
	if (!add_peer(connection))
		return false;
	connection->first = connection;
	weft_hash_table_insert(&endpoint->peers, &connection->by_incarnation, incarnation);
	return !endpoint->bridge || weft__topic_shards_session(connection);
}

/* Works on a copy, since draining a previous connection reuses the input buffer. */
static bool receive_hello(struct connection *connection, size_t len_bytes)
{
	uint8_t *copy = malloc(len_bytes);
	bool is_accepted = false;

	if (copy) {
		memcpy(copy, connection->endpoint->input, len_bytes);
		is_accepted = accept_hello(connection, &(struct weft__decoder){copy, len_bytes, false});
	}
	free(copy);
	return is_accepted;
}

/* Until weft__topic_maintain_listeners resumes it. */
static void pause_watch(struct topic_endpoint *endpoint, struct weft_fd_watch *watch)
{
	weft_worker_change_fd(endpoint->worker, watch, 0);
	if (!weft_timer_is_set(&endpoint->listen_timer))
		weft_timer_set(endpoint->worker, &endpoint->listen_timer,
			       weft_worker_now(endpoint->worker) + LISTEN_RETRY_NS);
}

/* These pile up for a session that polls seldom. Others may hold messages, which a subscriber must be able to take in between. */
static bool concerns_subscriptions(const void *frame, size_t len_bytes)
{
	unsigned int type = topic_decode_header(&(struct weft__decoder){frame, len_bytes, false}).type;

	return type == TOPIC_INTEREST || type == TOPIC_CHANGES || type == TOPIC_STATUS || type == TOPIC_SYNC;
}

/* A reader whose acknowledgement on the channel may have to go ahead of the frames in the socket, or NULL: see required.h. */
static const struct topic_reader *awaited_reader(const struct connection *connection)
{
	if (!connection->first || connection->first->peer.medium == TOPIC_VIA_SOCKET)
		return NULL;
	return weft__topic_required_behind(&connection->endpoint->core, &connection->first->peer);
}

/* True: the socket has only frames that arrived after the latest event. They are for the next one. */
static bool defer_frames(struct connection *connection)
{
	return connection->seen_bytes <= 0 && ioctl(connection->watch.fd, FIONREAD, &connection->seen_bytes) == 0 &&
	       connection->seen_bytes > 0;
}

/* True: the connection is still open, and the next frame should be read at once. */
static bool read_frame(struct connection *connection, uint32_t events, bool is_first)
{
	struct topic_endpoint *endpoint = connection->endpoint;
	struct weft_fd_watch *watch = &connection->watch;
	bool reads_on;
	ssize_t len;

	/* Every shard gets a copy of a session's interest, and none may miss it. */
	if (endpoint->bridge && !(events & (EPOLLHUP | EPOLLERR)) && weft__topic_shards_are_behind(endpoint->bridge)) {
		pause_watch(endpoint, watch);
		return false;
	}
	len = weft__topic_domain_read(watch->fd, endpoint->input, sizeof endpoint->input);
	connection->seen_bytes = len > 0 && len < connection->seen_bytes ? connection->seen_bytes - (int)len : 0;
	/* A hang-up waits for the next event, so that it does not overtake the peer's frames on the channel. */
	if ((len < 0 && (errno == EAGAIN || errno == EINTR)) || (len <= 0 && !is_first))
		return false;
	reads_on = len > 0 && connection->first && !endpoint->bridge && !(events & EPOLLHUP) &&
		   concerns_subscriptions(endpoint->input, (size_t)len);
	endpoint->is_draining = events & EPOLLHUP;
	if (len > 0 && connection->first)
		weft__topic_local_receive(connection->first, endpoint->input, (size_t)len);
	else if (len > 0 && !receive_hello(connection, (size_t)len))
		len = 0;
	endpoint->is_draining = false;
	if (len > 0 && !(events & EPOLLHUP))
		weft__topic_saved_will_on_frame(connection->first);
	if (len > 0)
		weft__topic_discovery_note(connection->first);
	else if (connection->has_sent)
		hang_up(connection); /* on_peer follows its last frame */
	else if (connection->first == connection)
		weft__topic_connection_drain_and_close(connection);
	else
		weft__topic_connection_close(connection);
	return reads_on && watch->fd >= 0;
}

static void on_readable(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	const struct topic_reader *awaited = awaited_reader(user);
	/* An acknowledgement from version 0.4.0 or older would hide a loss if it went ahead. */
	bool may_defer = awaited && awaited->tells_required_end;
	unsigned int limit = awaited && !may_defer ? 1 : FRAMES_PER_EVENT;

	(void)watch;
	for (unsigned int i = 0; i < limit; i++)
		if ((may_defer && defer_frames(user)) || !read_frame(user, events, i == 0))
			break;
}

/* Takes fd. slot: as in struct connection. */
static int connection_open(struct topic_listener *listener, int fd, unsigned int slot)
{
	struct topic_endpoint *endpoint = listener->endpoint;
	bool is_ours = slot < TOPIC_SLOTS;
	uint32_t uid = UINT32_MAX;
	pid_t pid = weft__topic_domain_peer(&listener->domain, fd, &uid);
	struct weft__encoder hello = WEFT__ENCODER(endpoint->input);
	struct connection *connection;

	weft__encode_uint(&hello, HELLO_MAGIC, 4);
	weft__encode_uint(&hello, weft_node_incarnation(endpoint->node), 8);
	weft__encode_uint(&hello, weft_node_id(endpoint->node), 8);
	weft__encode_uint(&hello, endpoint->core.is_bridge, 1);
	weft__encode_text(&hello, endpoint->name);
	for (unsigned int i = 0; listener->domain.uid_count <= HELLO_UIDS_MAX && i < listener->domain.uid_count; i++)
		weft__encode_uint(&hello, listener->domain.uids[i], 4);
	/* One that has gone already may have left messages. */
	if (pid < 0 || (send(fd, hello.buffer, hello.len_bytes, MSG_NOSIGNAL) < 0 && errno != EPIPE)) {
		close(fd);
		return 0;
	}
	connection = malloc(sizeof *connection);
	if (connection)
		*connection = (struct connection){
			.peer = {.transport = &weft__topic_local_transport,
				 .zone = listener->zone,
				 .uid = uid,
				 .pid = (uint32_t)pid,
				 .origin = is_ours ? TOPIC_WAS_FIRST : TOPIC_CAME_LATER},
			.endpoint = endpoint,
			.watch = {.fd = fd, .events = EPOLLIN, .ready = on_readable, .user = connection},
			.room.fd = -1,
			.socket_fd = fd,
			.opened_ns = weft_worker_renew_now(endpoint->worker),
			.pid = pid,
			.is_awaited = is_ours && !endpoint->core.is_bridge,
			.is_unanswered = is_ours,
			.slot = slot,
			.may_refuse = slot == TOPIC_BRIDGE_SLOT && listener->domain.uid_count > 1,
		};
	if (!connection || weft_worker_add_fd(endpoint->worker, &connection->watch) < 0) {
		free(connection);
		close(fd);
		return weft_set_error(WEFT_ENOMEM, "topics: no memory for a connection to process %d", (int)pid);
	}
	endpoint->undiscovered_count += connection->is_awaited;
	endpoint->unanswered_count += is_ours;
	endpoint->core.is_incomplete |= is_ours;
	weft_list_push_back(&endpoint->connections, &connection->link);
	return 0;
}

static int on_found(int fd, unsigned int slot, void *user)
{
	struct topic_listener *listener = user;

	listener->endpoint->is_bridge_accounted_for |= slot == TOPIC_BRIDGE_SLOT;
	return connection_open(listener, fd, slot);
}

static void on_connection(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct topic_listener *listener = user;
	int fd = WEFT_CLOSE_ON_FORK(accept4(watch->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK));

	(void)events;
	if (fd >= 0)
		connection_open(listener, fd, TOPIC_SLOTS);
	else if (errno != EAGAIN && errno != EINTR) /* out of descriptors: the listener would stay readable */
		pause_watch(listener->endpoint, watch);
}

static int start_listening(struct topic_listener *listener)
{
	struct topic_endpoint *endpoint = listener->endpoint;
	int rc = weft__topic_domain_listen(&listener->domain, endpoint->core.is_bridge);

	if (rc < 0)
		return rc;
	endpoint->core.is_interest_stale = true; /* the snapshot names the slot */
	listener->watch = (struct weft_fd_watch){listener->domain.fd, EPOLLIN, on_connection, listener, .lazy = false};
	rc = weft_worker_add_fd(endpoint->worker, &listener->watch);
	if (rc == 0)
		return weft__topic_domain_connect(&listener->domain, on_found, listener);
	weft__topic_domain_stop_listening(&listener->domain);
	return rc;
}

/* Resumes paused sockets, recreates socket files that were removed, and takes over from a bridge that has gone. */
void weft__topic_maintain_listeners(struct weft_timer *timer, void *user)
{
	struct topic_endpoint *endpoint = user;

	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if (CONNECTION(at)->watch.fd >= 0 && !CONNECTION(at)->watch.events)
			weft_worker_change_fd(endpoint->worker, &CONNECTION(at)->watch, EPOLLIN);
	for (struct topic_listener *each = endpoint->listeners; each < endpoint->listeners + TOPIC_ZONE_HOSTS; each++) {
		if (!each->domain.uids)
			continue;
		if (weft__topic_domain_has_lost_file(&each->domain)) {
			weft_worker_remove_fd(endpoint->worker, &each->watch);
			weft__topic_domain_stop_listening(&each->domain);
		}
		if (each->domain.fd < 0)
			start_listening(each);
		else if (!each->watch.events)
			weft_worker_change_fd(endpoint->worker, &each->watch, EPOLLIN);
		if (each->domain.fd < 0 || *each->domain.dir)
			weft_timer_set(endpoint->worker, timer, weft_worker_now(endpoint->worker) + LISTEN_RETRY_NS);
	}
}

int weft__topic_endpoint_join(struct topic_endpoint *endpoint, enum topic_zone zone,
			      const struct weft_topics_opts *opts, const char *member)
{
	int rc = weft__topic_domain_init(&endpoint->listeners[zone].domain, opts, member);
	uint64_t now_ns = weft_worker_renew_now(endpoint->worker);

	endpoint->core.grace_ns = opts->grace_ns;
	if (zone == TOPIC_ZONE_LOCAL)
		weft__topic_local_listen(endpoint);
	if (opts->discovery_timeout_ns >= TOPIC_DISCOVERY_NS) /* else the program is in a hurry */
		endpoint->bridge_deadline_ns = topic_after(now_ns, opts->grace_ns);
	if (rc == 0)
		rc = start_listening(&endpoint->listeners[zone]);
	weft_timer_set(endpoint->worker, &endpoint->listen_timer, now_ns + LISTEN_RETRY_NS);
	endpoint->core.is_discovering = endpoint->undiscovered_count > 0;
	if (endpoint->core.is_discovering)
		weft_timer_set(endpoint->worker, &endpoint->probe_timer, now_ns + PROBE_NS);
	if (endpoint->core.is_discovering && opts->discovery_timeout_ns < WEFT_NEVER - now_ns)
		weft_timer_set(endpoint->worker, &endpoint->discovery_timer, now_ns + opts->discovery_timeout_ns);
	return rc;
}
