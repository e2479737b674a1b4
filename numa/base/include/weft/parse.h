/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Numbers, sizes, durations and lists as people write them in options, files and environment variables.
 *
 * The locale has no effect, and white space around a value is ignored. An error message quotes the text and shows valid
 * forms or the range; the caller adds where the text came from.
 */
#ifndef WEFT_PARSE_H
#define WEFT_PARSE_H

#include <stdint.h>
#include <weft/api.h>

WEFT_BEGIN_DECLS

/* Parses a whole decimal number from min to max. Borrows text. Thread: any. Errors: -WEFT_EINVAL, also when it is
 * out of range. */
WEFT_API int weft_parse_number(const char *text, uint64_t min, uint64_t max, uint64_t *out);

/*
 * Parses a size such as 4096, 4K, 1.5G, 512Mi, 512 MiB or 1GB. K, M, G and T, alone or followed by i or iB, are powers
 * of 1024; KB, MB, GB and TB are powers of 1000; B or no unit means bytes. Case is ignored. The result is rounded to
 * whole bytes. Borrows text. Thread: any. Errors: -WEFT_EINVAL, also when it is out of range.
 */
WEFT_API int weft_parse_size(const char *text, uint64_t min_bytes, uint64_t max_bytes, uint64_t *out_bytes);

/*
 * Parses a duration such as 250ms, 1.5s or 1m30s. The units are ns, us, ms, s (sec), m (min), h and d. A number alone
 * counts in units of default_unit_ns; if that is 0, only 0 needs no unit. The result is rounded to whole nanoseconds.
 * Borrows text. Thread: any. Errors: -WEFT_EINVAL, also when it is out of range.
 */
WEFT_API int weft_parse_duration(const char *text, uint64_t default_unit_ns, uint64_t min_ns, uint64_t max_ns,
				 uint64_t *out_ns);

/*
 * Calls on_item for each item of a list such as "a, b", without the white space around it. Empty items are skipped, and a
 * NULL text is an empty list. The item is a copy that on_item may change, valid during the call. Stops at the first result
 * that is not 0, and returns it. Borrows text. Thread: any. Errors: -WEFT_ENOMEM, and those of on_item.
 */
WEFT_API int weft_parse_list(const char *text, char separator, int (*on_item)(void *arg, char *item), void *arg);

WEFT_END_DECLS

#endif
