/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The way to one member: its door, and the channel that carries both streams (wire/frame.h).
 */
#include "client/control_private.h"

#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

static void stir(struct member_connection *line, int broken)
{
	if (!line->broken)
		line->broken = broken;
	line->control->stirred = true;
}

static void on_door(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct member_connection *line = user;

	(void)events;
	stir(line, weft__network_receive(line->control, watch->fd) ? 0 : -WEFT_EPIPE);
}

static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender;
	if (event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED)
		stir(user, cause ? cause : -WEFT_EPIPE);
	else
		stir(user, 0);
}

static void on_chunk(struct weft_rx *reply, int status, void *user)
{
	struct member_connection *line = user;

	line->chunks_out--;
	if (line->control) {
		if (status == 0)
			weft__frames_append(&line->control->inbox, reply->data, reply->len_bytes);
		stir(line, status);
	} else if (!line->chunks_out) {
		free(line);
	}
}

int weft__line_open(struct weft_control *control, const struct offer *offer)
{
	struct member_connection *line = calloc(1, sizeof *line);
	struct weft_sender_opts sender = {.size = sizeof sender, .on_event = on_sender, .user = line};
	struct weft_channel_opts channel;
	int rc;

	if (!line)
		return weft_set_error(WEFT_ENOMEM, "no memory for a connection");
	line->control = control;
	line->opened_ns = weft_worker_now(control->worker);
	line->door_index = offer->door_index;
	line->door = (struct weft_fd_watch){offer->door_fd, EPOLLIN, on_door, line, .lazy = true};
	strcpy(line->member, offer->member);
	line->grace_ns = offer->grace_ns;
	weft_channel_opts_init(&channel, sizeof channel);
	channel.max_message_bytes = CHUNK_MAX_BYTES;
	channel.request_window = CHUNKS_OUT_MAX + 1;
	/* Each call is repeated or fails, so the death of weftd must not fail the program's weft_flush. */
	channel.tolerates_loss = true;
	rc = weft_channel_open(control->node, offer->channel, &channel, &line->channel);
	if (rc < 0)
		goto free_line;
	sender.peer_id = WEFT_ANY_PEER_ID; /* not over the link of a remote program with the member's name */
	rc = weft_sender_open(control->worker, line->channel, offer->member, &sender, &line->sender);
	if (rc == 0)
		rc = weft_worker_add_fd(control->worker, &line->door);
	if (rc < 0)
		goto close_channel;
	control->line = line;
	return 0;
close_channel:
	weft_channel_close(&line->channel);
free_line:
	free(line);
	return rc;
}

void weft__line_flush(struct member_connection *line)
{
	struct frames *outbox = &line->control->outbox;
	unsigned int polls = line->control->is_downloading ? CHUNKS_OUT_MAX - 1 : 1;

	while (line->chunks_out < (frames_len(outbox) ? CHUNKS_OUT_MAX : polls)) {
		const void *chunk;
		size_t len_bytes = frames_chunk(outbox, &chunk);
		int rc = weft_request(line->sender, chunk, len_bytes, WEFT_NEVER, on_chunk, line, NULL);

		if (rc < 0 && rc != -WEFT_EAGAIN)
			stir(line, rc);
		if (rc < 0)
			return;
		line->chunks_out++;
		weft__frames_consume(outbox, len_bytes);
	}
}

void weft__line_close(struct weft_control *control, bool for_good)
{
	struct member_connection *line = control->line;

	weft__frames_clear(&control->inbox);
	weft__frames_clear(&control->outbox);
	if (!line)
		return;
	if (!for_good)
		(void)send(line->door.fd, "", 1, MSG_DONTWAIT | MSG_NOSIGNAL);
	weft_worker_remove_fd(control->worker, &line->door);
	shutdown(line->door.fd, SHUT_RDWR); /* a child may have it too */
	close(line->door.fd);
	weft_channel_close(&line->channel);
	control->line = NULL;
	line->control = NULL;
	if (!line->chunks_out)
		free(line);
}
