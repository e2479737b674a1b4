/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which of the nodes with one name a sender means: see peer_id and addresses in weft_sender_opts. Senders share a link only if
 * their selectors are equal. A link that the peer opened has an empty one.
 */
#ifndef LINK_SELECTOR_H
#define LINK_SELECTOR_H

#include <string.h>
#include <weft/send.h>

struct weft__selector {
	uint64_t id;        /* 0: any node with the name */
	char book_name[16]; /* under which the book has the addresses; "": under the node's name */
};

/* From a sender's options. Errors of weft_node_set_peer. */
int weft__selector_init(struct weft__selector *selector, struct weft_node *node, const struct weft_sender_opts *opts);

static inline bool weft__selector_equal(const struct weft__selector *a, const struct weft__selector *b)
{
	return a->id == b->id && strcmp(a->book_name, b->book_name) == 0;
}

static inline bool weft__selector_is_empty(const struct weft__selector *selector)
{
	return !selector->id && !*selector->book_name;
}

/* Short enough for the spare bytes of a registry record, and never 0. */
static inline uint64_t weft__id_of(uint64_t incarnation)
{
	return (incarnation & ((UINT64_C(1) << WEFT_NODE_ID_BITS) - 1)) | 1;
}

static inline bool weft__selector_accepts(const struct weft__selector *selector, uint64_t incarnation, uint64_t own)
{
	if (selector->id)
		return selector->id == WEFT_ANY_PEER_ID || selector->id == weft__id_of(incarnation);
	return !*selector->book_name || incarnation != own;
}

#endif
