/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/setting.h"

#include "enrollment/token.h"

#include <weft/errors.h>

int enrollment_check_setting(const char *address, const char *tls_dir, bool has_overlay)
{
	union ip_address parsed;

	if (!address)
		return 0;
	if (!*tls_dir || !has_overlay)
		return weft_set_error(WEFT_EINVAL, "it needs tls_dir and the overlay");
	return ip_address_parse(address, &parsed);
}
