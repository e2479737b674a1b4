/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recently accepted connect requests, kept for as long as their cookies are valid. Thread: runner.
 */
#ifndef PATH_ACCEPTED_H
#define PATH_ACCEPTED_H

#include "path/handshake/hello.h"

#include <weft/net.h>

struct weft__accepted_table;
struct weft__path_device;

/* Copies the secret key of its hash table. NULL: no memory. */
struct weft__accepted_table *weft__accepted_new(const uint64_t key[2]);
void weft__accepted_free(struct weft__accepted_table *table);
/* The reply that this request got before, or NULL. */
const struct weft__handshake *weft__accepted_find(const struct weft__path_device *device,
						  const struct weft__handshake *request,
						  const struct weft_net_address *from);
/* Whether another request from that host can be added. Removes expired entries. */
bool weft__accepted_has_space(struct weft__path_device *device, const struct weft_net_address *from);
/* There must be space. Copies. */
void weft__accepted_add(struct weft__path_device *device, const struct weft__handshake *request,
			const struct weft_net_address *from, const struct weft__handshake *answer);
/* Whether a recent request of that node had WEFT__FEATURE_SHARED_LINK. True only once, since its path may have ended. */
bool weft__accepted_take_shared_link(struct weft__path_device *device, uint64_t incarnation);

#endif
