/* SPDX-License-Identifier: Apache-2.0 */
#ifndef WEFT_ENROLLMENT_SETTING_H
#define WEFT_ENROLLMENT_SETTING_H

#include <stdbool.h>

/* Checks weftd's setting `enrollment`, which may be NULL, against those that it depends on. -WEFT_EINVAL. */
int enrollment_check_setting(const char *address, const char *tls_dir, bool has_overlay);

#endif
