/* SPDX-License-Identifier: Apache-2.0 */
/* An empty file in the data directory says that a recovery has superseded the cluster with that id. Not installed. */
#ifndef WEFT_INTERNAL_SUPERSEDED_H
#define WEFT_INTERNAL_SUPERSEDED_H

#include <inttypes.h>

#define SUPERSEDED_FILE_FORMAT "superseded-%016" PRIx64

#endif
