/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A TCP connection to work.peer, with the congestion control in $TCP_CONGESTION. If $TLS_PEM names a key and certificate, it uses
 * TLS 1.3 with weft's cipher. Any error ends the program.
 */
#ifndef PERF_CLUSTER_TCP_H
#define PERF_CLUSTER_TCP_H

#include <openssl/ssl.h>

#include "work.h"

struct connection {
	int fd;
	SSL *tls; /* NULL: plain TCP */
};

int tcp_listen(void);
struct connection tcp_accept(int listener);
struct connection tcp_connect(void);
/* These return false or 0 only if a non-blocking socket is not ready. */
bool tcp_handshake(struct connection *connection);
size_t tcp_send(struct connection *connection, const void *data, size_t len_bytes);
size_t tcp_receive(struct connection *connection, void *data, size_t len_bytes);

#endif
