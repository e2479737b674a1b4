/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: core-distance CORE CORE. Prints "near", "mid" or "far", by the round trip of a cache line between the two.
 */
#include "bare.h"
#include "floor.h"

#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
	double line_ns;

	if (argc != 3) {
		fputs("Usage: core-distance CORE CORE\n", stderr);
		return 2;
	}
	line_ns = floor_placement((int)strtol(argv[1], NULL, 10), (int)strtol(argv[2], NULL, 10));
	if (line_ns <= 0) {
		perror("core-distance");
		return 1;
	}
	puts(floor_state_name(floor_state_of(line_ns)));
	return 0;
}
