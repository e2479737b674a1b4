/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>

int allocate(size_t len_bytes, char **out)
{
	char *data = malloc(len_bytes);

	if (len_bytes > 100)
		return -1;
	*out = data;
	return 0;
}
