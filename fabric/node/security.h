/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's security options, and its credentials.
 */
#ifndef NODE_SECURITY_H
#define NODE_SECURITY_H

#include <weft/node.h>
#include <weft_internal/session.h>

struct weft__node_security {
	struct weft__security shared; /* without credentials, traffic is plain text */
	bool is_set;                  /* by options or environment, if only to "none" */
	struct iovec exported; /* kept until the files change, since a new one would differ; under the node's lock */
	unsigned int exported_reloads;
};

/* Reads the options and the credentials. With certificates, a node without a name gets one that they cover. Thread: init. */
int weft__security_open(struct weft_node *node, const struct weft_node_opts *opts);
void weft__security_close(struct weft__node_security *security);

#endif
