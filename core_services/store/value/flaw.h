/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is wrong with a value or a document, and where. Who finds it says what; on the way back each level puts its key in
 * front of the path. So nothing is formatted, nor even initialised, while all is well.
 */
#ifndef WEFT_VALUE_FLAW_H
#define WEFT_VALUE_FLAW_H

#include "value/schema.h"

#include <weft/errors.h>

#define FLAW_MESSAGE_BYTES 640

struct flaw {
	int code;
	unsigned int line; /* 0: not known */
	char what[256];
	char path[SCHEMA_PATH_MAX + 1];
};

/* These return false, which is what a function that has found a flaw returns. A flaw begins as WEFT_EINVAL, with no place. */
bool weft__flaw(struct flaw *flaw, const char *format, ...) WEFT_PRINTF(2, 3);
bool weft__flaw_add(struct flaw *flaw, const char *format, ...) WEFT_PRINTF(2, 3);
bool weft__flaw_no_memory(struct flaw *flaw);
bool weft__flaw_at_path(struct flaw *flaw, const char *path, size_t len);
bool weft__flaw_at_key(struct flaw *flaw, const char *key);
bool weft__flaw_at_index(struct flaw *flaw, size_t index);
/* A word, a "key" for instance, is none of the known ones: names the nearest, or else some. */
bool weft__flaw_unknown(struct flaw *flaw, const char *kind, const char *word, const char *const *known, size_t count);

/* Whether a call has returned 0; if not, its error is the flaw. */
bool weft__flaw_unless_ok(struct flaw *flaw, int rc);
/* "FILE:LINE: PATH: WHAT". file may be NULL. */
const char *weft__flaw_format(const struct flaw *flaw, const char *file, char message[FLAW_MESSAGE_BYTES]);
/* Makes that the last error, and returns its code. */
int weft__flaw_report(const struct flaw *flaw, const char *file);

#endif
