/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A structured error with its causes, to bytes and back. docs/internals/wire.md has the layout.
 */
#ifndef WEFT_TRACE_ERROR_CHAIN_H
#define WEFT_TRACE_ERROR_CHAIN_H

#include <weft/error_info.h>

/* A decoded chain, which points only into itself. */
struct weft__error_chain {
	struct weft_error_info errors[WEFT_ERROR_CHAIN_MAX];
	const char *contexts[WEFT_ERROR_CHAIN_MAX][2 * WEFT_ERROR_CONTEXT_MAX + 1];
	char bytes[WEFT_ERROR_CHAIN_BYTES];
};

/* Returns the length, -WEFT_EINVAL or -WEFT_EMSGSIZE. */
int weft__error_encode(const struct weft_error_info *error, char out[WEFT_ERROR_CHAIN_BYTES]);
/* Copies the bytes before it checks them, so they may be in a peer's memory. False if they are malformed. */
bool weft__error_decode(const void *bytes, size_t len_bytes, struct weft__error_chain *out);

#endif
