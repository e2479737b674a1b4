/* SPDX-License-Identifier: Apache-2.0 */
/* Loads libweft-secure.so, so that only processes with credentials need OpenSSL. */
#include "core/core.h"

#include <weft/errors.h>
#include <weft_internal/secure.h>

static void copy_table(const void *table, void *out)
{
	*(struct weft__secure *)out = *(const struct weft__secure *)table;
}

static const char *built_in(unsigned int i)
{
	return i == 0 ? "none" : NULL;
}

const struct weft__secure *weft__secure_load(void)
{
	static const struct weft__module_kind kind = {
		.what = "security module",
		.symbol = "weft_secure_module",
		.abi = WEFT__SECURE_ABI,
		.least_bytes = sizeof(struct weft__secure),
		.complete = copy_table,
		.built_in = built_in,
	};
	const struct weft__secure *table = weft__module_find(&kind, "secure");

	if (!table)
		weft_set_error(WEFT_ENODEV, "encryption needs libweft-secure.so, which is built with libssl-dev: %s",
			       weft_last_error());
	return table;
}
