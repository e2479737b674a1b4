/* SPDX-License-Identifier: Apache-2.0 */
#include "quote.h"

#include <ctype.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

/* Quotes only where the shell needs it: in `mpirun $(weft mpi-env --mpirun)` they would become part of the value. */
static bool needs_quotes(const char *value)
{
	for (const unsigned char *at = (const unsigned char *)value; *at; at++)
		if (isascii(*at) && !isalnum(*at) && !strchr("_-+.,/:@%", *at))
			return true;
	return !*value;
}

void mpi_print_word(const char *value)
{
	if (!needs_quotes(value)) {
		fputs(value, stdout);
		return;
	}
	putchar('\'');
	for (; *value; value++)
		*value == '\'' ? fputs("'\\''", stdout) : putchar(*value);
	putchar('\'');
}
