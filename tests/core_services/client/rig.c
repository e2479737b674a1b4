/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member and its connections in one thread.
 */
#include "rig.h"

struct rig rig;

static struct weft_node *member_node;

static unsigned int turn_member(void *user)
{
	struct weft_worker *worker = weft_node_worker(member_node, 0);
	unsigned int done = !weft_worker_arm(worker); /* as after a sleep, it looks at descriptors and timers */

	(void)user;
	weft_worker_disarm(worker);
	done += weft_worker_poll(worker);
	return done + stand_in_run(&rig.member);
}

static struct weft_poller poller = {.poll = turn_member};

void rig_open(void)
{
	member_node = stand_in_node("front");
	rig.node = stand_in_node("client");
	rig.worker = weft_node_worker(rig.node, 0);
	weft_worker_add_poller(rig.worker, &poller);
}

void rig_close(void)
{
	while (weft_worker_poll(rig.worker))
		;
	weft_worker_remove_poller(rig.worker, &poller);
	weft_node_close(&rig.node);
	weft_node_close(&member_node);
}

static void on_event(struct weft_control *control, enum weft_control_event event, void *user)
{
	HOLDS(user == &rig && weft_control_user(control) == &rig);
	rig.events[event]++;
}

struct weft_control_opts rig_opts(void)
{
	return (struct weft_control_opts){sizeof(struct weft_control_opts), rig.member.opts.cluster, .node = rig.node,
					  .on_event = on_event, .user = &rig};
}

struct weft_control *rig_connect(void)
{
	struct weft_control_opts opts = rig_opts();
	struct weft_control *control = NULL;

	OK(weft_control_open(&opts, SOON, &control));
	return control;
}

void rig_begin(void)
{
	memset(rig.events, 0, sizeof rig.events);
	stand_in_open(&rig.member, member_node);
	rig.control = rig_connect();
}

void rig_end(void)
{
	weft_control_close(&rig.control);
	stand_in_close(&rig.member);
}

void rig_restart(void)
{
	stand_in_install(&rig.member, stand_in_copy(&rig.member));
}
