/* SPDX-License-Identifier: Apache-2.0 */
/* Empty files in the data directory, which decide whether a member of the cluster with that id is fenced. Not installed. */
#ifndef WEFT_INTERNAL_SUPERSEDED_H
#define WEFT_INTERNAL_SUPERSEDED_H

#include <inttypes.h>

#define MARKER_FILE_FORMAT "%s-%016" PRIx64
#define MARKER_SUPERSEDED "superseded" /* the cluster was recovered without the member */
#define MARKER_REVOKED "revoked" /* this voter's certificate is revoked; the id may be a hash of its credentials */
#define MARKER_FORKED "forked"   /* the member has founded the cluster although one existed */
#define MARKER_ALONE "alone"     /* the member has founded the cluster, and nobody has joined it */

#endif
