/* SPDX-License-Identifier: Apache-2.0 */
/* Two lanes in each direction that mostly keep their order, and lose, repeat and hold back messages, past restarts too. */
#include "world.h"

#include <string.h>

static void arrive(const struct event *event)
{
	if (!event->machine->raft)
		return;
	trace_message(event->machine, "gets ", event->data);
	machine_step(event->machine,
		     (struct raft_event){.type = RAFT_RECEIVE, .data = event->data, .len_bytes = event->number});
}

static const void *body_of(const struct machine *from, const struct raft_action *action)
{
	const struct blob *blob = from->disk.issued.snapshot;

	if (action->type == RAFT_SEND)
		return action->data;
	REQUIRE(blob && blob->index == action->snapshot->index &&
			action->offset_bytes + action->len_bytes <= blob->len_bytes,
		"interface: m%lu sends of a snapshot that it does not have", from->id);
	return blob->data + action->offset_bytes;
}

static uint64_t delay_on(uint64_t *arrival_ns)
{
	uint64_t at_ns = world.now_ns + 10 * US + below(world.weather.latency_ns);

	if (chance(world.weather.stragglers))
		return below(chance(500) ? 10 * MS : 300 * MS);
	*arrival_ns = MAX(*arrival_ns, at_ns);
	return *arrival_ns - world.now_ns;
}

/* A repetition does most harm just when another message of its type is expected. */
static void repeat_last(struct event *last, struct event next)
{
	if (last->happen && chance(world.weather.repeats))
		after(0, *last);
	*last = next;
}

void network_send(struct machine *from, const struct raft_action *action)
{
	const struct raft_head *head = action->head;
	struct event event = {arrive, world.home[action->peer], .number = action->head_bytes + action->len_bytes};
	unsigned int source = from - world.machines, target = event.machine - world.machines;
	bool lost = world.cut[source][target] || chance(world.weather.loss);

	trace_message(from, lost ? "loses" : "sends", head);
	check_send(from, head);
	if (head->type == RAFT_MSG_TIMEOUT_NOW)
		COUNT(TRANSFERS);
	if (head->flags & RAFT_FLAG_FULL)
		COUNT(FULL);
	if (lost)
		return;
	event.data = allocate(event.number);
	memcpy(mempcpy(event.data, head, action->head_bytes), body_of(from, action), action->len_bytes);
	repeat_last(&world.last_sent[target][head->type], event);
	do
		after(delay_on(&world.arrival_ns[source][target][action->type == RAFT_SEND_CHUNK]), event);
	while (chance(world.weather.repeats));
}

static void link_up(const struct event *event)
{
	TRACE(event->machine, "has a link to m%lu", event->number);
	machine_step(event->machine, (struct raft_event){.type = RAFT_PEER_UP, .peer = event->number});
}

static void link_down(const struct event *event)
{
	TRACE(event->machine, "has lost its link to m%lu", event->number);
	machine_step(event->machine, (struct raft_event){.type = RAFT_PEER_DOWN, .peer = event->number});
}

/* Nothing may depend on being told. */
void network_tell(struct machine *machine, const struct machine *of, bool up)
{
	if (machine != of && machine->raft && chance(900))
		machine_after(machine, below(2 * world.weather.latency_ns), up ? link_up : link_down, of->id, NULL);
}
