/* SPDX-License-Identifier: Apache-2.0 */
/* pool_filler NAME MAX_MIB LOANS: a node with that memory_max_bytes, which keeps trying to hold that many loans of 64 KiB. */
#include <stdio.h>
#include <stdlib.h>
#include <weft/weft.h>

int main(int argc, char **argv)
{
	struct weft_node_opts opts;
	struct weft_worker *worker;
	struct weft_node *node;
	struct weft_loan *loan;

	if (argc != 4)
		return 2;
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = argv[1];
	opts.worker_count = 0;
	opts.memory_max_bytes = strtoul(argv[2], NULL, 10) << 20;
	if (weft_node_open(&opts, &node) < 0)
		return weft_fail(NULL);
	worker = weft_node_worker(node, 0);
	for (unsigned long wanted = strtoul(argv[3], NULL, 10);;) {
		if (wanted && weft_loan_get(worker, 64 << 10, &loan) == 0 && --wanted == 0) {
			puts("ready");
			fflush(stdout);
		}
		weft_worker_turn(worker, weft_clock_now(weft_clock_real()) + 10000000);
	}
}
