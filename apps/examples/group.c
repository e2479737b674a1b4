/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A process group: `group NAME COUNT` joins, waits for COUNT members and greets them all. It prints the greetings that it gets, and
 * the members that come and go.
 */
#include <stdio.h>
#include <stdlib.h>
#include <weft/group.h>
#include <weft/weft.h>

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	printf("%.*s from %s\n", (int)rx->len_bytes, (const char *)rx->data, rx->peer);
}

static void on_member(enum weft_monitor_event event, const struct weft_instance *instance, void *user)
{
	(void)user;
	if (instance)
		printf("%s: %s\n", instance->peer, weft_monitor_event_name(event));
}

static int take_part(struct weft_control *control, const char *name, unsigned int count)
{
	struct weft_monitor *monitor = NULL;
	struct weft_group *group = NULL;
	struct weft_channel *channel;
	int status;

	if (weft_channel_open(weft_control_node(control), "greetings", NULL, &channel) < 0)
		return weft_fail("group");
	weft_channel_handle(channel, on_message, NULL);
	if (weft_monitor_open(control, name, on_member, NULL, &monitor) < 0 ||
	    weft_group_open(control, channel, name, &group) < 0 || weft_group_join(group, WEFT_NEVER, NULL) < 0 ||
	    weft_group_wait(group, count, WEFT_NEVER) < 0 || weft_group_send_all(group, "hello", 5, NULL) < 0)
		status = weft_fail("group");
	else
		status = weft_node_run(weft_control_node(control));
	weft_group_close(&group);
	weft_monitor_close(&monitor);
	return status;
}

int main(int argc, char **argv)
{
	struct weft_control *control = NULL;
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;
	int status;

	if (argc != 3) {
		fprintf(stderr, "usage: group NAME COUNT\n");
		return 2;
	}
	setvbuf(stdout, NULL, _IOLBF, 0);
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	weft_control_opts_init(&opts, sizeof opts);
	if (weft_node_open(&node_opts, &opts.node) < 0)
		return weft_fail("group");
	if (weft_control_open(&opts, WEFT_NEVER, &control) < 0)
		status = weft_fail("group");
	else
		status = take_part(control, argv[1], (unsigned int)strtoul(argv[2], NULL, 10));
	weft_control_close(&control);
	weft_node_close(&opts.node);
	return status;
}
