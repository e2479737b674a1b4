/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The types and flags of the topic protocol's frames.
 */
#ifndef WEFT_TOPIC_FRAMES_H
#define WEFT_TOPIC_FRAMES_H

#include <stdint.h>

#define TOPIC_OFFER_PRIORITY 1u   /* in the flags that may end an offer */
#define TOPIC_OFFER_BLOCKS 2u     /* the sender lends blocks, and knows data workers */
#define TOPIC_OFFER_LAZY 4u       /* the publisher asks when it waits for an acknowledgement */
#define TOPIC_OFFER_CLOSED 8u     /* the publisher has closed, even if the end is withheld */
#define TOPIC_OFFER_SCALED 16u    /* see scaling.c */
#define TOPIC_OFFER_BURSTY 32u    /* it may arrive in aggregates: see scaling.c */
#define TOPIC_OFFER_ADAPTIVE 64u  /* its scaled window follows the commits: see scaling.c */
#define TOPIC_OFFER_REQUIRED 128u /* the receiver has announced a required interest in it */
#define TOPIC_ACK_BLOCKS 1u       /* in the flags that may end an acknowledgement */
#define TOPIC_ACK_INCOMPLETE 2u
#define TOPIC_ACK_UNREACHED 4u    /* a host with subscribers has not heard of the stream */
#define TOPIC_ACK_REFUSED 8u      /* a later hop has no room for it */
#define TOPIC_ACK_SCALABLE 16u    /* this hop and the later ones know TOPIC_OFFER_SCALED */
#define TOPIC_ACK_RELAYS 32u      /* this host can join trees, and takes aggregates and slices of any length */
#define TOPIC_ACK_IN_TREES 64u    /* this host is a member of the stream's trees, or their origin */
#define TOPIC_ACK_ABSORBS 128u    /* see weft__topic_absorbs_bursts */
#define TOPIC_ACK_ADAPTS 1u       /* in the flags after the receipts: see weft__topic_is_adaptable */
#define TOPIC_ACK_REQUIRED_END 2u /* in the same flags: see required.h */
#define TOPIC_STATUS_QUERY 1u     /* in the flags of a status: reply with yours */
#define TOPIC_STATUS_COMPLETE 2u
#define TOPIC_STATUS_LOST_BRIDGE 4u
#define TOPIC_STATUS_STARTING 8u
#define TOPIC_STATUS_RECORDINGS 16u
#define TOPIC_STATUS_RULES 32u    /* the bridge has access rules, and answers TOPIC_CHECK */
#define TOPIC_STATUS_STALE 64u    /* its weftd is out of touch with the store, so its list may lack a recording */
#define TOPIC_STATUS_MARKERS 128u /* the session leaves markers while it has no bridge: see unsent.c */
#define TOPIC_STATUS_KNOWN 0x100u /* not sent: it tells a status without flags from none */
#define TOPIC_SYNC_REQUEST 0u     /* as the kind of a sync frame */
#define TOPIC_CLOSE_WITHDRAWN 1u  /* as the sequence number of a close: see close.c */

/* A frame starts with the stream's id, a sequence number of 56 bits and its type. See docs/internals/topics.md. */
enum topic_frame_type {
	TOPIC_BATCH = 1,
	TOPIC_FRAGMENT,
	TOPIC_GAP,
	TOPIC_OFFER,
	TOPIC_ACK,
	TOPIC_CLOSE,
	TOPIC_INTEREST,
	TOPIC_DENIED,
	TOPIC_TRACE,
	TOPIC_STATUS,
	TOPIC_CHANGES,
	TOPIC_REFUSED,
	TOPIC_CHECK,
	TOPIC_TREE,
	TOPIC_LOSS,
	TOPIC_WILL,
	TOPIC_ACTIVITY,
	TOPIC_BARRIER,
	TOPIC_SYNC,
};

struct topic_header {
	uint64_t id, sequence;
	unsigned int type;
};

#endif
