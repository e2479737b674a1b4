/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holder's end of a client's socket. It never blocks: a client that breaks the protocol, or that sends requests without
 * reading the replies, is disconnected.
 */
#include "holder/holder.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/epoll.h>
#include <unistd.h>
#include <weft/driver.h>

#define PACKETS_PER_TURN 16
#define OUTPUT_MAX 4096 /* plus one recall for each hold */

struct packet {
	struct weft_list link;
	struct cache_header header;
	int fd;
	size_t len_bytes;
	char payload[];
};

static void drop_packet(struct cache_client *client, struct packet *packet)
{
	weft_list_remove(&packet->link);
	client->output_count--;
	if (packet->fd >= 0) {
		if (client->output_fds-- == CACHE_OUTPUT_FDS_MAX)
			weft__holder_wake(client->holder);
		close(packet->fd);
	}
	free(packet);
}

static bool enqueue(struct cache_client *client, const struct cache_header *header, const void *payload,
		    size_t len_bytes, int fd)
{
	struct packet *packet;

	if (client->output_count >= OUTPUT_MAX + client->hold_count ||
	    (fd >= 0 && client->output_fds == CACHE_OUTPUT_FDS_MAX))
		return false;
	packet = malloc(sizeof *packet + len_bytes);
	if (!packet)
		return false;
	*packet = (struct packet){.header = *header, .fd = -1, .len_bytes = len_bytes};
	if (len_bytes)
		memcpy(packet->payload, payload, len_bytes);
	if (fd >= 0)
		packet->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	if (fd >= 0 && packet->fd < 0) {
		free(packet);
		return false;
	}
	weft_list_push_back(&client->output, &packet->link);
	client->output_count++;
	client->output_fds += fd >= 0;
	return weft_worker_change_fd(client->holder->worker, &client->watch, EPOLLIN | EPOLLOUT) == 0;
}

void weft__connection_send(struct cache_client *client, const struct cache_header *header, const void *payload,
			   size_t len_bytes, int fd)
{
	if (!client->output_count && weft__cache_send(client->watch.fd, header, payload, len_bytes, fd) == 0)
		return;
	if ((!client->output_count && errno != EAGAIN) || !enqueue(client, header, payload, len_bytes, fd))
		shutdown(client->watch.fd, SHUT_RDWR);
}

static bool flush(struct cache_client *client)
{
	WEFT_LIST_FOR_EACH(at, &client->output) {
		struct packet *packet = WEFT_CONTAINER_OF(at, struct packet, link);

		if (weft__cache_send(client->watch.fd, &packet->header, packet->payload, packet->len_bytes,
				     packet->fd) < 0)
			return errno == EAGAIN;
		drop_packet(client, packet);
	}
	return weft_worker_change_fd(client->holder->worker, &client->watch, EPOLLIN) == 0;
}

static void on_answer(struct cache_client *client, const struct cache_header *header)
{
	struct cache_hold *hold = weft__hold_find(client, header->tag);
	struct cache_request *request = hold ? NULL : weft__cache_request_find(client, header->tag);

	if (hold)
		weft__hold_answered(hold, header);
	else if (request && header->type == CACHE_RELEASE)
		weft__cache_request_cancel(request);
}

/* 0, -WEFT_EAGAIN, or a reason to disconnect. */
static int receive(struct cache_client *client)
{
	struct cache_request *request = malloc(sizeof *request + CACHE_SMALL_BYTES + 1), *trimmed;
	ssize_t len;

	if (!request)
		return -WEFT_ENOMEM;
	memset(request, 0, sizeof *request);
	len = weft__cache_receive(client->watch.fd, &request->header, request->payload, CACHE_SMALL_BYTES,
				  &request->fd);
	if (request->fd >= 0 && request->header.type != CACHE_OFFER) {
		weft_socket_close_received(client->watch.fd, request->fd);
		len = -WEFT_EPROTO;
	}
	if (len >= 0 && request->header.type < CACHE_RELEASE)
		len = -WEFT_EPROTO;
	if (len >= 0)
		client->unresponsive = false;
	if (len < 0 || request->header.type < CACHE_PUT) {
		if (len >= 0)
			on_answer(client, &request->header);
		free(request);
		return len < 0 ? (int)len : 0;
	}
	request->len_bytes = (size_t)len;
	request->payload[len] = '\0';
	trimmed = realloc(request, sizeof *request + request->len_bytes + 1);
	weft__cache_request_start(client, trimmed ? trimmed : request);
	return 0;
}

static void on_ready(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct cache_client *client = user;
	int rc = events & (EPOLLHUP | EPOLLERR) || (events & EPOLLOUT && !flush(client)) ? -WEFT_EPIPE : 0;

	(void)watch;
	for (unsigned int i = 0; i < PACKETS_PER_TURN && rc == 0; i++)
		rc = receive(client);
	if (rc < 0 && rc != -WEFT_EAGAIN)
		weft__connection_close(client);
}

static int admit(struct weft_cache_holder *holder, int fd, struct cache_client *client)
{
	struct ucred peer;

	if (!weft__rendezvous_trusts(&holder->rendezvous, fd, &peer))
		return weft_set_error(WEFT_EACCES,
				      "user %u may not use this cache; add it to the holder's allowed_uids", peer.uid);
	if (!client)
		return weft__holder_no_memory();
	client->user = weft__holder_user(holder, peer.uid);
	if (!client->user)
		return weft__holder_no_memory();
	if (client->user->clients >= holder->clients_max)
		return weft_set_error(WEFT_EBUSY,
				      "user %u has %" PRIu64
				      " connections to the cache; raise the holder's RLIMIT_NOFILE",
				      peer.uid, holder->clients_max);
	client->holder = holder;
	client->pid = peer.pid;
	client->watch = (struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = on_ready, .user = client};
	return weft_worker_add_fd(holder->worker, &client->watch);
}

void weft__connection_accept(struct weft_cache_holder *holder, int fd)
{
	struct cache_client *client = calloc(1, sizeof *client);
	struct cache_header welcome = {.type = CACHE_WELCOME, .status = admit(holder, fd, client)};
	const char *text = welcome.status < 0 ? weft_last_error() : "";

	(void)weft__cache_send(fd, &welcome, text, strlen(text), -1);
	if (welcome.status < 0 || !client) {
		free(client);
		weft_socket_hang_up(fd);
		return;
	}
	weft_list_init(&client->requests);
	weft_list_init(&client->holds);
	weft_list_init(&client->output);
	weft_list_push_back(&holder->clients, &client->link);
	client->user->clients++;
	holder->stats.clients++;
}

void weft__connection_close(struct cache_client *client)
{
	struct weft_cache_holder *holder = client->holder;

	WEFT_LIST_FOR_EACH(at, &client->requests)
		weft__cache_request_cancel(WEFT_CONTAINER_OF(at, struct cache_request, client_link));
	WEFT_LIST_FOR_EACH(at, &client->holds)
		weft__hold_close(WEFT_CONTAINER_OF(at, struct cache_hold, client_link));
	WEFT_LIST_FOR_EACH(at, &client->output)
		drop_packet(client, WEFT_CONTAINER_OF(at, struct packet, link));
	weft_worker_remove_fd(holder->worker, &client->watch);
	weft_socket_hang_up(client->watch.fd);
	weft_list_remove(&client->link);
	client->user->clients--;
	holder->stats.clients--;
	free(client);
}
