/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Addresses as people write them: "NET:HOST:PORT", where HOST is an IPv4 address, an IPv6 address in brackets or a host name.
 * These functions only check the text. A node looks names up by itself (docs/operate/discovery.md).
 */
#ifndef WEFT_ADDRESS_H
#define WEFT_ADDRESS_H

#include <weft/net.h>

WEFT_BEGIN_DECLS

#define WEFT_HOST_MAX 254u                      /* bytes of a host name, with a final dot */
#define WEFT_HOST_PORT_MAX (WEFT_HOST_MAX + 7u) /* bytes of "HOST:PORT", with the terminating zero */
#define WEFT_PEER_ADDRESSES_MAX 4u
#define WEFT_ADDRESS_IS_NAME 1

/* Reads "HOST:PORT" for a network. Returns 0 if HOST is numeric, and WEFT_ADDRESS_IS_NAME if it is a host name. In
 * that case *out has the port and, in place of the unknown host, 127.0.0.1. Borrows text. Errors: -WEFT_EINVAL.
 * Thread: any. */
WEFT_API int weft_address_read(const struct weft_net_driver *net, const char *text, struct weft_net_address *out);

/* Checks the addresses of one peer, "NET:HOST:PORT+NET:HOST:PORT": each needs a known network, a host and a port
 * that can be sent to. Borrows text. Errors: -WEFT_EINVAL, -WEFT_ENOMEM. Thread: any. */
WEFT_API int weft_address_check_peer(const char *text);

WEFT_END_DECLS

#endif
