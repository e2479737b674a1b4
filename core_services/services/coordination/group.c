/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A group is a registration, and a round-robin route whose senders reach the members.
 */
#include "coordination/counters.h"

#include <stdlib.h>
#include <string.h>
#include <weft/clock.h>
#include <weft/group.h>

#define RECHECK_NS UINT64_C(50000000) /* nothing wakes the worker when its member is current again */

struct weft_group {
	struct weft_control *control;
	struct weft_route *route;
	unsigned int turn; /* the last member that got a message for token 0 */
	bool has_joined;
	char name[];
};

/* The members now, each with its sender, or NULL while that is not connected. */
struct group_members {
	unsigned int count, connected;
	uint64_t tokens[WEFT_INSTANCES_MAX];
	struct weft_sender *senders[WEFT_GROUP_MAX];
};

int weft_group_open(struct weft_control *control, struct weft_channel *channel, const char *name,
		    struct weft_group **out)
{
	size_t name_bytes = strlen(name) + 1;
	struct weft_group *group = calloc(1, sizeof *group + name_bytes);
	struct weft_route_opts opts;
	int rc;

	if (!group)
		return weft_set_error(WEFT_ENOMEM, "no memory for a group");
	group->control = control;
	memcpy(group->name, name, name_bytes);
	weft__coordination_counters_open();
	weft_route_opts_init(&opts, sizeof opts);
	opts.policy = WEFT_PICK_ROUND_ROBIN;
	opts.requests_max = 1;
	rc = weft_route_open(control, channel, name, &opts, &group->route);
	if (rc < 0)
		free(group);
	else
		*out = group;
	return rc;
}

void weft_group_close(struct weft_group **group_ptr)
{
	struct weft_group *group = *group_ptr;

	*group_ptr = NULL;
	if (!group)
		return;
	/* If this fails the connection is unusable, and the instance goes with its session. */
	if (group->has_joined)
		(void)weft_registry_unregister_async(group->control, group->name, WEFT_NEVER, NULL, NULL);
	weft_route_close(&group->route);
	free(group);
}

int weft_group_join(struct weft_group *group, uint64_t deadline_ns, uint64_t *token)
{
	struct weft_register_opts opts;
	struct weft_instance self;
	int rc;

	weft_register_opts_init(&opts, sizeof opts);
	opts.new_instance = true;
	opts.capabilities = "weft.group";
	rc = weft_registry_register(group->control, group->name, &opts, deadline_ns, &self);
	group->has_joined |= rc == 0;
	if (rc == 0 && token)
		*token = self.token;
	return rc;
}

int weft_group_leave(struct weft_group *group, uint64_t deadline_ns)
{
	int rc = group->has_joined ? weft_registry_unregister(group->control, group->name, deadline_ns) : 0;

	group->has_joined &= rc == -WEFT_EINVAL; /* after any other error the call goes on */
	return rc;
}

/* The index of a member, or members->count. */
static unsigned int find(const struct group_members *members, uint64_t token)
{
	unsigned int i = 0;

	while (i < members->count && members->tokens[i] != token)
		i++;
	return i;
}

static int find_members(struct weft_group *group, struct group_members *members)
{
	struct weft_sender *sender;
	uint64_t token, first = 0;
	int rc = weft_registry_tokens(group->control, group->name, NULL, members->tokens, &members->count);

	if (rc < 0)
		return rc;
	if (members->count > WEFT_GROUP_MAX)
		return weft_set_error(WEFT_ERANGE, "%s has %u members, and a group can send to %u: use a topic",
				      group->name, members->count, WEFT_GROUP_MAX);
	memset(members->senders, 0, sizeof members->senders);
	members->connected = 0;
	/* One round of the route visits each connected member once. */
	for (unsigned int picks = 0; picks < WEFT_GROUP_MAX; picks++) {
		unsigned int i;

		if (weft_route_pick(group->route, &sender, &token) < 0 || token == first)
			break;
		first = first ? first : token;
		i = find(members, token);
		if (i < members->count) {
			members->senders[i] = sender;
			members->connected++;
		}
	}
	return 0;
}

int weft_group_wait(struct weft_group *group, unsigned int count, uint64_t deadline_ns)
{
	struct weft_worker *worker = weft_control_worker(group->control);
	struct group_members members = {0};
	int rc = weft_worker_check_owner(worker, "weft_group_wait");

	if (rc == 0 && weft_worker_in_callback(worker))
		rc = weft_set_error(WEFT_EINVAL, "a callback cannot wait for a group");
	while (rc == 0 || rc == -WEFT_ESTALE || rc == -WEFT_EAGAIN) {
		uint64_t now_ns = weft_clock_now(weft_clock_real());

		rc = find_members(group, &members);
		if (rc == 0 && members.count >= count && members.connected == members.count)
			break;
		if (rc == -WEFT_ERANGE)
			break;
		if (now_ns >= deadline_ns)
			return weft_set_error(WEFT_ETIMEDOUT,
					      "%s has %u of %u members at the deadline, and %u are connected",
					      group->name, members.count, count, members.connected);
		weft_worker_turn(worker, now_ns + RECHECK_NS < deadline_ns ? now_ns + RECHECK_NS : deadline_ns);
	}
	return rc;
}

static int send_to(struct weft_sender *sender, const void *data, size_t len_bytes)
{
	if (!sender)
		return weft_set_error_static(WEFT_EAGAIN, "a member of the group is not connected: try again later");
	return weft_send(sender, data, len_bytes);
}

int weft_group_send(struct weft_group *group, uint64_t token, const void *data, size_t len_bytes)
{
	struct group_members members;
	unsigned int i;
	int rc = find_members(group, &members);

	if (rc < 0)
		return rc;
	for (i = 0; !token && i < members.count; i++) {
		group->turn = (group->turn + 1) % members.count;
		if (members.senders[group->turn] || !members.connected)
			token = members.tokens[group->turn];
	}
	i = find(&members, token);
	if (i == members.count)
		return weft_set_error_static(WEFT_ENOENT, "the group has no such member");
	return send_to(members.senders[i], data, len_bytes);
}

int weft_group_send_all(struct weft_group *group, const void *data, size_t len_bytes, struct weft_group_missed *missed)
{
	struct group_members members;
	int rc = find_members(group, &members);

	if (missed)
		missed->count = 0;
	if (rc < 0)
		return rc;
	for (unsigned int i = 0; i < members.count; i++) {
		int sent = send_to(members.senders[i], data, len_bytes);

		if (sent == 0)
			continue;
		rc = sent;
		weft__coordination_count(COUNTER_GROUP_MISSES, 1);
		if (missed)
			missed->tokens[missed->count++] = members.tokens[i];
	}
	return rc;
}
