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
	uint64_t id;          /* 0: any node with the name */
	char address_key[16]; /* the name in the address table; "": the node's name */
	uint8_t worker;       /* the index of the peer's worker plus 1; 0: the peer chooses */
	bool has_uid;
	uint32_t uid; /* of a peer on this machine; 0 without has_uid */
};

static inline bool weft__selector_equal(const struct weft__selector *a, const struct weft__selector *b)
{
	return a->id == b->id && a->worker == b->worker && a->has_uid == b->has_uid && a->uid == b->uid &&
	       strcmp(a->address_key, b->address_key) == 0;
}

static inline bool weft__selector_is_empty(const struct weft__selector *selector)
{
	return !selector->id && !*selector->address_key;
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
	return !*selector->address_key || incarnation != own;
}

#endif
