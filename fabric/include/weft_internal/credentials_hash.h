/* SPDX-License-Identifier: Apache-2.0 */
/* Lets a member recognise its credentials after a restart. Not installed. */
#ifndef WEFT_INTERNAL_CREDENTIALS_HASH_H
#define WEFT_INTERNAL_CREDENTIALS_HASH_H

#include <weft/node.h>

/* A hash of the certificate and CRL files that the node uses, or 0 without a certificate. It is stored on disk. Thread: any. */
WEFT_API uint64_t weft__node_credentials_hash(struct weft_node *node);

#endif
