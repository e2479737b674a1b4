/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes may come as a value: they are refused, or they are the very bytes that the value has after a way through YAML.
 */
#include "fuzz.h"

#include <stdlib.h>
#include <string.h>
#include <weft/value.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct weft_value value, *again;

	if (weft_value_decode(data, len_bytes, &value) < 0)
		return 0;
	for (enum weft_yaml_style style = WEFT_YAML_LINE; style <= WEFT_YAML_BLOCK; style++) {
		char *text, *bytes = malloc(len_bytes);

		if (weft_value_to_yaml(&value, style, &text) < 0 || (style == WEFT_YAML_LINE && strchr(text, '\n')) ||
		    weft_value_from_yaml(text, strlen(text), NULL, NULL, &again) < 0 ||
		    weft_value_encode(again, bytes, len_bytes) != len_bytes || memcmp(bytes, data, len_bytes) != 0)
			abort();
		weft_value_free(&again);
		free(bytes);
		free(text);
	}
	return 0;
}
