/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Options structs that can grow. Each starts with `size_t size`: the size that the caller was compiled with. Fields
 * beyond that size keep their defaults, so a program built against older headers runs on a newer library. Applications
 * don't need this header; it is for code that defines such a struct.
 */
#ifndef WEFT_OPTS_H
#define WEFT_OPTS_H

#include <weft/errors.h>

WEFT_BEGIN_DECLS

/* The body of an _init function: writes exactly size bytes of opts, which are the defaults, zeros past their end,
 * and size in the first field. Copies its arguments. Thread: any. */
WEFT_API void weft_opts_fill(void *opts, size_t size, const void *defaults, size_t defaults_size);

/*
 * Copies the caller's options over the defaults in full, which keeps its own size; given may be NULL. type is the
 * struct's tag, for the error. Errors: -WEFT_EINVAL if given was not initialised, or sets a field that this library
 * doesn't have. Thread: any.
 */
WEFT_API int weft_opts_take(void *full, size_t full_size, const void *given, const char *type);

/* Like weft_opts_take, but for structs that the first 0.1.0 release accepted with a size of 0: that stands for
 * first_size, the end of the last field it had. Copies its arguments. Thread: any. */
WEFT_API int weft_opts_take_unsized(void *full, size_t full_size, const void *given, const char *type,
				    size_t first_size);

/* Fills *full, a struct TYPE, with the defaults of TYPE_init and then with *given. */
#define WEFT_OPTS_TAKE(type, full, given) \
	(type##_init(full, sizeof(struct type)), weft_opts_take(full, sizeof(struct type), given, #type))
#define WEFT_OPTS_TAKE_UNSIZED(type, full, given, last)                  \
	(type##_init(full, sizeof(struct type)),                         \
	 weft_opts_take_unsized(full, sizeof(struct type), given, #type, \
				offsetof(struct type, last) + sizeof(__typeof__((full)->last))))

WEFT_END_DECLS

#endif
