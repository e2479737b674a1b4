/* SPDX-License-Identifier: Apache-2.0 */
/* Creates a data directory as a member does. Not installed. */
#ifndef WEFT_INTERNAL_MAKE_DIRECTORY_H
#define WEFT_INTERNAL_MAKE_DIRECTORY_H

#include <weft/api.h>

/* With its parents, durably. */
WEFT_API int weft__directory_make(const char *path);

#endif
