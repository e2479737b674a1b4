/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts between the caller's and the library's version of an options struct.
 */
#include <string.h>
#include <sys/param.h>
#include <weft/opts.h>

/* No struct is this large, so the size is garbage and must not be used to read. */
#define OPTS_MAX_BYTES 4096u

void weft_opts_fill(void *opts, size_t size, const void *defaults, size_t defaults_size)
{
	memset(opts, 0, size);
	memcpy(opts, defaults, MIN(size, defaults_size));
	if (size >= sizeof size)
		memcpy(opts, &size, sizeof size);
}

int weft_opts_take_unsized(void *full, size_t full_size, const void *given, const char *type, size_t first_size)
{
	const unsigned char *bytes = given;
	size_t size;

	if (!given)
		return 0;
	memcpy(&size, given, sizeof size);
	if (!size)
		size = first_size;
	if (size < sizeof size || size > OPTS_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL, "struct %s has size %zu, so it was not initialised: call %s_init",
				      type, size, type);
	for (size_t at = full_size; at < size; at++)
		if (bytes[at])
			return weft_set_error(WEFT_EINVAL,
					      "struct %s sets an option at byte %zu, and this library knows %zu bytes: "
					      "use a newer weft",
					      type, at, full_size);
	memcpy(full, given, MIN(size, full_size));
	memcpy(full, &full_size, sizeof full_size);
	return 0;
}

int weft_opts_take(void *full, size_t full_size, const void *given, const char *type)
{
	return weft_opts_take_unsized(full, full_size, given, type, 0);
}
