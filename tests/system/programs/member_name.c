/* SPDX-License-Identifier: Apache-2.0 */
/*
 * member_name NAME: a node with a member's name and the channel of members' greetings. It prints a line for each that it gets.
 */
#include <stdio.h>
#include <weft/weft.h>

static void say(struct weft_rx *rx, void *user)
{
	(void)user;
	puts(rx ? "greeted" : "listening");
	fflush(stdout);
}

int main(int argc, char **argv)
{
	struct weft_channel *channel;
	struct weft_node_opts opts;
	struct weft_node *node;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = argv[argc - 1];
	if (weft_node_open(&opts, &node) < 0 || weft_channel_open(node, "weft.members", NULL, &channel) < 0)
		return weft_fail("member_name");
	weft_channel_handle(channel, say, NULL);
	say(NULL, NULL);
	return weft_node_run(node);
}
