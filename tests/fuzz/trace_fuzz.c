/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An error chain from a peer, and a traceparent: what is accepted encodes to the same values again.
 */
#include "fuzz.h"
#include "trace/error_chain.h"

#include <stdlib.h>
#include <string.h>
#include <weft/trace.h>

static void check_chain(const uint8_t *data, size_t len_bytes)
{
	static struct weft__error_chain chain, again;
	const struct weft_error_info *a = chain.errors, *b = again.errors;
	char bytes[WEFT_ERROR_CHAIN_BYTES];

	if (!weft__error_decode(data, len_bytes, &chain))
		return;
	if (weft__error_encode(a, bytes) != (int)len_bytes || !weft__error_decode(bytes, len_bytes, &again))
		abort();
	for (; a; a = a->cause, b = b->cause)
		if (!b || a->code >= 0 || a->code != b->code || strcmp(a->message, b->message) != 0)
			abort();
}

static void check_traceparent(const uint8_t *data, size_t len_bytes)
{
	char *text = strndup((const char *)data, len_bytes), formatted[WEFT_TRACEPARENT_BYTES];
	struct weft_trace_context context;

	if (text && weft_traceparent_parse(text, &context) == 0 &&
	    (weft_traceparent_format(&context, formatted) < 0 || !strstr(text, formatted + 2)))
		abort();
	free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	check_chain(data, len_bytes);
	if (len_bytes)
		check_traceparent(data, len_bytes);
	return 0;
}
