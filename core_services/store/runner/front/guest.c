/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A guest's life, and its two streams (wire/frame.h). All that it can make the member hold has a limit of its own.
 */
#include "runner/front/front_private.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>
#include <weft/driver.h>
#include <weft/random.h>

#define BOX_MAX_BYTES (UNANSWERED_MAX_BYTES + 2 * FRAME_MAX_BYTES)
#define FRAMES_A_TURN 128

static void leave(struct guest *guest, const char *complaint)
{
	if (guest->phase >= GUEST_LEAVING)
		return;
	if (complaint)
		weft__front_complain(guest->front, &guest->who, complaint);
	guest->phase = GUEST_LEAVING;
	guest_stir(guest);
}

/* Only peeks: reading would close what descriptors came along, which may wait. */
static void see_off(struct guest *guest, bool died)
{
	char byte;
	ssize_t got = recv(guest->door.fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT);

	guest->is_lingering = died && guest->is_held && got < 0 && errno == EAGAIN;
	guest->ended |= !guest->is_lingering && (got == 0 || (got < 0 && (died || errno != EAGAIN)));
	leave(guest, NULL);
}

static void on_door(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	(void)watch;
	(void)events;
	see_off(user, false);
	guest_stir(user);
}

/* The fabric knows of a death also where a child of the process holds the door open. */
static void on_peer(enum weft_peer_event event, const struct weft_peer *peer, void *user)
{
	struct guest *guest = user;

	if (event != WEFT_PEER_CAME)
		see_off(guest, peer->cause == -WEFT_EPEERRESET);
	else if (guest->phase != GUEST_WELCOMED || peer->uid != guest->who.uid || peer->pid != guest->who.pid)
		leave(guest, "its channel is used by another process, or over a network");
	else
		guest->phase = GUEST_SERVED;
	guest_stir(guest);
}

static void on_chunk(struct weft_rx *rx, void *user)
{
	struct guest *guest = user;

	if (guest->kept_count == CHUNKS_OUT_MAX || !rx->is_request) {
		leave(guest, "it breaks the protocol");
	} else if (guest->phase >= GUEST_LEAVING || weft_rx_defer(rx, &guest->kept[guest->kept_count]) < 0) {
		leave(guest, NULL);
	} else {
		guest->kept_count++;
		guest->incarnation = rx->peer_incarnation;
		weft__frames_append(&guest->inbox, rx->data, rx->len_bytes);
		guest_stir(guest);
	}
}

/* Its name is the key to it: nobody who has not come through the door can send a request. */
static int open_channel(struct front *front, struct weft_channel **out)
{
	struct weft_channel_opts opts;
	char name[WEFT_NAME_MAX + 1];
	uint64_t secret[2];

	if (weft_random_system(&secret[0]) < 0 || weft_random_system(&secret[1]) < 0)
		return -WEFT_EIO;
	snprintf(name, sizeof name, "weft.control.%016" PRIx64 "%016" PRIx64, secret[0], secret[1]);
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = CHUNK_MAX_BYTES;
	return weft_channel_open(front->node, name, &opts, out);
}

int weft__guest_open(struct front *front, int fd, const struct ucred *who, struct guest **out)
{
	struct guest *guest = calloc(1, sizeof *guest);
	bool is_privileged = !who->uid || who->uid == geteuid();
	int rc;

	if (!guest)
		return weft_set_error(WEFT_ENOMEM, "no memory for a connection");
	guest->front = front;
	guest->who = *who;
	guest->door = (struct weft_fd_watch){fd, EPOLLIN, on_door, guest, .lazy = true};
	guest->inbox.max_bytes = guest->outbox.max_bytes = BOX_MAX_BYTES;
	weft_list_init(&guest->in_stirred);
	weft_list_init(&guest->feed.interests);
	rc = is_privileged || !front->opts->authorize ? 0 : weft__user_view_get(front, who->uid, &guest->view);
	if (rc == 0)
		rc = open_channel(front, &guest->channel);
	if (rc < 0)
		goto free_guest;
	rc = weft_worker_add_fd(front->worker, &guest->door);
	if (rc < 0)
		goto close_channel;
	weft_channel_on_peer(guest->channel, on_peer, guest);
	weft_channel_handle(guest->channel, on_chunk, guest);
	weft_list_push_back(&front->guests, &guest->link);
	front->guest_count++;
	*out = guest;
	return 0;
close_channel:
	weft_channel_close(&guest->channel);
free_guest:
	weft__user_view_put(&guest->view);
	free(guest);
	return rc;
}

/* A reply that finds no buffer is lost with its request, so that is found out first. */
static bool has_memory(struct front *front, size_t len_bytes)
{
	struct weft_loan *loan;

	if (weft_loan_get(front->worker, len_bytes ? len_bytes : 1, &loan) < 0) {
		if (!weft_timer_is_set(&front->memory_wait))
			weft_timer_set(front->worker, &front->memory_wait, weft_worker_now(front->worker) + FRONT_MS);
		return false;
	}
	weft_loan_release(loan);
	return true;
}

static void flush(struct guest *guest)
{
	while (guest->kept_count > (frames_len(&guest->outbox) ? 0 : CHUNKS_OUT_MAX - 1)) {
		const void *chunk;
		size_t len_bytes = frames_chunk(&guest->outbox, &chunk);

		if (!has_memory(guest->front, len_bytes))
			return;
		if (weft_call_reply(guest->kept[--guest->kept_count], 0, chunk, len_bytes) < 0) {
			leave(guest, NULL);
			return;
		}
		weft__frames_consume(&guest->outbox, len_bytes);
	}
}

/* Who does not fetch answers gets no more done. */
static bool has_room(const struct guest *guest)
{
	return frames_len(&guest->outbox) < CHUNK_MAX_BYTES;
}

/* 0: there may be more; -WEFT_EAGAIN: there are none; -WEFT_EPROTO. */
static int handle_some(struct guest *guest)
{
	struct frame frame = {0};
	const uint8_t *body;
	int rc = 0;

	for (size_t count = 0, len_bytes = 0; rc == 0 && count < FRAMES_A_TURN && has_room(guest); count++) {
		rc = weft__frames_next(&guest->inbox, &frame, &body);
		if (rc == 0)
			rc = weft__guest_handle(guest, &frame, body);
		len_bytes += frame.len_bytes;
		if (frame.kind == FRAME_SCAN || frame.kind == FRAME_BACKUP || len_bytes > CHUNK_MAX_BYTES)
			break; /* that is a turn's work */
	}
	weft__frames_consume(&guest->inbox, 0);
	return rc;
}

void weft__guest_serve(struct guest *guest)
{
	if (guest->phase == GUEST_SERVED) {
		bool feeds = has_room(guest); /* then both get on, however much the other has to say */
		int rc = handle_some(guest);

		if (feeds && guest->feed.behind)
			weft__feed_run(guest);
		flush(guest);
		if (rc == -WEFT_EPROTO)
			leave(guest, "it breaks the protocol");
		else if ((rc == 0 || guest->feed.behind) && has_room(guest))
			guest_stir(guest);
	}
	if (guest->inbox.overflowed || guest->outbox.overflowed)
		leave(guest, "it sends requests without reading the replies, or memory is short");
	if (guest->phase == GUEST_LEAVING && !guest->is_lingering)
		weft__guest_dismiss(guest);
}

void weft__guest_free_if_done(struct guest *guest)
{
	if (guest->phase != GUEST_GONE || guest->tickets.count)
		return;
	weft__frames_clear(&guest->outbox);
	free(guest);
}

void weft__guest_dismiss(struct guest *guest)
{
	struct front *front = guest->front;

	if (guest->phase == GUEST_SERVED)
		flush(guest);
	see_off(guest, false);
	guest->phase = GUEST_GONE;
	while (guest->kept_count)
		weft_call_reply(guest->kept[--guest->kept_count], -WEFT_ECLOSED, NULL, 0);
	weft_channel_close(&guest->channel);
	weft_worker_remove_fd(front->worker, &guest->door);
	weft_socket_hang_up(guest->door.fd);
	weft__feed_end(guest);
	weft__backup_end(guest);
	weft__user_view_put(&guest->view);
	weft__guest_unclaim(guest);
	weft__frames_clear(&guest->inbox);
	weft_list_remove(&guest->in_stirred);
	weft_list_remove(&guest->link);
	front->guest_count--;
	weft__guest_free_if_done(guest);
}
