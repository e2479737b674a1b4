/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sockets of af_xdp that this process has.
 */
#ifndef XDP_H
#define XDP_H

#include <stdbool.h>
#include <stdint.h>

#define XDP_SOCKETS_MAX 128u

struct xdp_sockets {
	struct xdp_socket {
		int fd;
		uint64_t cookie;
	} at[XDP_SOCKETS_MAX];
	unsigned int count;
	bool complete;
};

/* All but those of an earlier list, which may be NULL; none if that is not complete. */
void weft__xdp_list(const struct xdp_sockets *but, struct xdp_sockets *out);
/* Closes those that are still open. */
void weft__xdp_close(struct xdp_sockets *sockets);

#endif
