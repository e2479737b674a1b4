/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The version of weft.
 */
#ifndef WEFT_VERSION_H
#define WEFT_VERSION_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

#define WEFT_VERSION_MAJOR 0
#define WEFT_VERSION_MINOR 5
#define WEFT_VERSION_PATCH 0

/* Returns the version of the library in use, such as "0.5.0", which may differ from that of the headers. The string
 * is static. Thread: any. */
WEFT_API const char *weft_version(void);

WEFT_END_DECLS

#endif
