/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The records in a DNS response.
 */
#ifndef DISCOVERY_DNS_ANSWER_H
#define DISCOVERY_DNS_ANSWER_H

#include <stdint.h>

/* For SRV, host is the target; for A and AAAA it is the address, and port is 0. */
typedef void weft__dns_record_fn(void *user, const char *host, unsigned int port);

/* Reports the answers of one type in a message of any bytes. Returns the least time to live in seconds; 0 if malformed. */
uint32_t weft__dns_answer_read(const unsigned char *message, int len_bytes, int type, weft__dns_record_fn *on_record,
			       void *user);

#endif
