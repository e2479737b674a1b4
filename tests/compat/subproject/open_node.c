/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: open_node [DRIVER...]
 * Loads the driver modules, opens a node and prints its name.
 */
#include <stdio.h>
#include <weft/driver.h>
#include <weft/weft.h>

int main(int argc, char **argv)
{
	struct weft_node_opts opts;
	struct weft_node *node;

	for (int i = 1; i < argc; i++)
		if (!weft_driver_find(argv[i]))
			return weft_fail(NULL);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = "opened";
	opts.worker_count = 0;
	if (weft_node_open(&opts, &node) < 0)
		return weft_fail(NULL);
	puts(weft_node_name(node));
	weft_node_close(&node);
	return 0;
}
