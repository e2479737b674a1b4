/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Groups: jobs that consist of some ranks of a root job, and use its node. A link has only 64 lanes, so all groups are multiplexed
 * over one channel. Its handler takes every message at once, and each group has its own flow control. So a group whose rank is
 * late cannot block another.
 *
 * A header's tag is type << 60 | the group's ID << 32 | the message's own tag. The sender is known by its node's name.
 */
#ifndef WEFT_JOB_GROUP_H
#define WEFT_JOB_GROUP_H

#include "job/job_private.h"

#define GROUP_TYPE_SHIFT 60

enum group_message_type {
	GROUP_COLLECTIVE,
	GROUP_MESSAGE,
	GROUP_CREDIT, /* the tag is one of the two types above, and the immediate is what the receiver has consumed */
	GROUP_STATE,  /* the tag is job_failure << 8 | job_state, and the immediate is that of the control channel */
	GROUP_REQUEST /* plus the request's kind */
};

/* A message that waits for its receive, or for room to be sent. */
struct group_message {
	struct weft_list link;
	uint64_t tag, immediate;
	size_t len_bytes, size_bytes;
	char data[];
};

enum group_link_state { GROUP_LINK_UP, GROUP_LINK_CLOSED, GROUP_LINK_DIED, GROUP_LINK_UNREACHABLE };

/* What all groups share for one rank of the root. */
struct group_link {
	struct weft_job *root;
	struct weft_sender *sender; /* opened on first use */
	enum group_link_state state;
	struct weft_list unexpected, unsent;
	unsigned int unacknowledged; /* state messages to another host */
	bool has_undelivered;        /* one of those, or an unsent message, was given up */
};

struct job_groups {
	struct weft_list open; /* the most recently used first */
	uint32_t last_id;
	struct weft_list spare; /* messages for reuse */
	size_t spare_bytes;
	struct weft_timer retry_timer;
	struct group_link links[];
};

static inline uint64_t weft__group_tag(unsigned int type, uint32_t id, uint32_t tag)
{
	return (uint64_t)type << GROUP_TYPE_SHIFT | (uint64_t)id << 32 | tag;
}

static inline struct group_link *weft__group_link_of(const struct job_peer *peer)
{
	return &peer->job->root->groups->links[peer->root_rank];
}

/* ---- group_link.c ---- */

int weft__group_links_open(struct weft_job *root);
/* Call the first before the node closes, and the second afterwards. */
void weft__group_links_stop(struct weft_job *root);
void weft__group_links_free(struct weft_job *root);
/* From then on the two ranks tell each other their states in this group. */
void weft__group_connect(struct job_peer *peer);
/* Sends the group's state to the connected ranks that don't have it yet. */
void weft__group_notify(struct weft_job *group);
/* Sends a message without data, now or when there is room. */
void weft__group_send_header(struct group_link *link, uint64_t tag, uint64_t immediate);
/* As weft__job_send_chunk. */
int weft__group_send_chunk(struct job_peer *peer, enum job_channel channel, uint64_t tag, uint64_t immediate,
			   const void *data, size_t len_bytes);
/* The receiver has taken a message of this type and length. */
void weft__group_return_credit(struct job_peer *peer, enum group_message_type type, size_t len_bytes);
/* Waits until the group's last state has reached its ranks, and with it all earlier messages. */
void weft__group_flush(struct weft_job *group, uint64_t deadline_ns);

/* ---- group_receive.c ---- */

weft_rx_fn weft__group_on_message;
/* Gives the posted receive, which must exist, a message that came before it. Returns whether there was one. */
bool weft__group_match(struct weft_job *group);
/* After a group has opened or closed: handles or drops the messages that were waiting for that. */
void weft__group_review_unexpected(struct weft_job *root);

/* ---- group.c ---- */

/* Fails all open groups, because a message is lost for lack of memory. */
void weft__group_fail_all(struct weft_job *root);
/* The part of weft_job_close that involves the other ranks. The caller has the worker. */
int weft__group_finish(struct weft_job *group);

#endif
