/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What c-ares, before version 1.22, does not tell of SRV records.
 */
#ifndef DISCOVERY_DNS_ANSWER_H
#define DISCOVERY_DNS_ANSWER_H

#include <stddef.h>
#include <stdint.h>

/* The least time to live, in seconds, of the answers in a message of any bytes; 0 if it has none, or is malformed. */
uint32_t weft__dns_answer_ttl(const unsigned char *message, size_t len_bytes);

#endif
