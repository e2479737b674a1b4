/* SPDX-License-Identifier: Apache-2.0 */
#include "link/selector.h"

#include <inttypes.h>
#include <stdio.h>
#include <weft/hash.h>

int weft__selector_init(struct weft__selector *selector, struct weft_node *node, const struct weft_sender_opts *opts)
{
	*selector = (struct weft__selector){.id = opts->peer_id};
	if (!opts->addresses)
		return 0;
	/* Named after the addresses, so that all nodes behind a shared network take one entry, however often they restart. */
	snprintf(selector->book_name, sizeof selector->book_name, "-.%013" PRIx64,
		 weft_hash_string(opts->addresses) >> 12);
	return weft_node_set_peer(node, selector->book_name, opts->addresses);
}

uint64_t weft_node_id(const struct weft_node *node)
{
	return weft__id_of(weft_node_incarnation(node));
}
