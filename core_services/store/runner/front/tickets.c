/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How the room for what waits at the replica is shared. Half is for whoever comes first. The rest is only for guests that have
 * little under way, and suffices for all of them; its last part is left to the member's own commands.
 */
#include "runner/front/front_private.h"
#include "runner/pending.h"

#include <stdlib.h>

#define ADMIN_CALLS_MAX 4u
#define MODEST_COUNT (PENDING_MAX / 4 / FRONT_CLIENTS_MAX)
#define MODEST_BYTES (PENDING_MAX_BYTES / 4 / FRONT_CLIENTS_MAX)

/* As many calls as a client makes, and its claim. */
static const struct tickets of_a_guest = {4100, UNANSWERED_MAX_BYTES + 2 * FRAME_MAX_BYTES};
static const struct tickets of_a_modest_guest = {MODEST_COUNT, MODEST_BYTES};
static const struct tickets for_anybody = {PENDING_MAX / 2, PENDING_MAX_BYTES / 2};
/* Those of guests that have gone count too. */
static const struct tickets of_all = {PENDING_MAX - PENDING_MAX / 8, PENDING_MAX_BYTES - PENDING_MAX_BYTES / 8};

static bool fits(const struct frame *frame, struct tickets taken, struct tickets limit)
{
	return taken.count < limit.count && taken.len_bytes + frame->len_bytes <= limit.len_bytes;
}

static bool is_admitted(const struct guest *guest, const struct frame *frame)
{
	if (frame->kind == FRAME_ADMIN && guest->admin_calls == ADMIN_CALLS_MAX)
		return false;
	if (fits(frame, guest->front->tickets, for_anybody))
		return fits(frame, guest->tickets, of_a_guest);
	return fits(frame, guest->tickets, of_a_modest_guest) && fits(frame, guest->front->tickets, of_all);
}

struct front_ticket *weft__ticket_take(struct guest *guest, const struct frame *frame)
{
	struct front *front = guest->front;
	struct front_ticket *ticket = front->free_tickets;

	if (!is_admitted(guest, frame)) {
		weft__replica_count_shed(front->replica);
		return NULL;
	}
	if (ticket)
		front->free_tickets = ticket->next_free;
	else if (!(ticket = malloc(sizeof *ticket)))
		return NULL;
	*ticket = (struct front_ticket){NULL, guest, frame->number, frame->len_bytes, frame->kind == FRAME_ADMIN};
	guest->admin_calls += ticket->is_admin;
	guest->tickets.count++;
	guest->tickets.len_bytes += ticket->len_bytes;
	front->tickets.count++;
	front->tickets.len_bytes += ticket->len_bytes;
	return ticket;
}

void weft__ticket_end(struct front_ticket *ticket)
{
	struct guest *guest = ticket->guest;
	struct front *front = guest->front;

	guest->admin_calls -= ticket->is_admin;
	guest->tickets.count--;
	guest->tickets.len_bytes -= ticket->len_bytes;
	front->tickets.count--;
	front->tickets.len_bytes -= ticket->len_bytes;
	ticket->next_free = front->free_tickets;
	front->free_tickets = ticket;
	weft__guest_free_if_done(guest);
}
