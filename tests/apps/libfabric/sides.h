/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two endpoints in one process, each with a domain of its own, and the cases that use them.
 */
#ifndef SIDES_H
#define SIDES_H

#include <CUnit/CUnit.h>
#include <rdma/fi_atomic.h>
#include <rdma/fi_cm.h>
#include <rdma/fi_tagged.h>
#include <stdbool.h>

#define API FI_VERSION(1, 17)
#define LARGE 300001 /* a rendezvous of several chunks */
#define SELF 0
#define PEER 1

#define MUST(call) CU_ASSERT_FATAL((call) == 0)
/* Repeats a call while it returns -FI_EAGAIN. */
#define POST(call)                                   \
	do {                                         \
		ssize_t rc_;                         \
		while ((rc_ = (call)) == -FI_EAGAIN) \
			progress();                  \
		CU_ASSERT_FATAL(rc_ == 0);           \
	} while (0)

struct side {
	struct fi_info *info;
	struct fid_fabric *fabric;
	struct fid_domain *domain;
	struct fid_av *av;
	struct fid_cq *cq;
	struct fid_cntr *sent, *received; /* transmits of all kinds; receives and remote accesses */
	struct fid_ep *ep;
};

extern struct side a, b;
extern unsigned char out[LARGE], in[LARGE]; /* a pattern, and zeros */

struct fi_info *make_hints(void);
/* Takes info. */
void open_side(struct side *side, struct fi_info *info, uint64_t cq_flags);
void close_side(struct side *side);
/* Opens a and b, which know each other as PEER. Takes hints. */
void open_sides(struct fi_info *hints, uint64_t cq_flags);
void close_sides(void);
void progress(void);
/* Waits for the next entry, and checks its context and error. */
struct fi_cq_err_entry expect(struct side *side, const void *context, int error);
bool is_quiet(struct side *side);
/* Returns when b has seen all that a has sent. */
void catch_up(void);

#define MESSAGE_CASES(X)                                          \
	X(messages_of_all_sizes_arrive_expected_or_not)           \
	X(messages_match_by_tag_and_source_in_order)              \
	X(messages_are_gathered_and_scattered)                    \
	X(a_long_message_is_truncated)                            \
	X(messages_are_peeked_claimed_and_discarded)              \
	X(messages_share_a_multi_receive_buffer)                  \
	X(injected_messages_count_but_do_not_complete)            \
	X(a_burst_of_messages_needs_no_further_call)              \
	X(unexpected_messages_never_block_a_later_one)            \
	X(a_flood_of_messages_pauses_until_a_later_one_is_wanted) \
	X(a_removed_peer_leaves_its_messages)                     \
	X(a_message_completes_at_the_level_asked_for)             \
	X(messages_survive_a_close_that_follows_them)             \
	X(injected_messages_outlive_their_endpoint)               \
	X(an_abandoned_message_is_not_received)                   \
	X(a_closed_peer_ends_pending_messages)
#define RMA_CASES(X)                                 \
	X(rma_writes_and_reads_in_order)             \
	X(rma_reads_without_a_counter_at_the_target) \
	X(rma_spans_several_regions)                 \
	X(rma_outside_a_region_is_refused)           \
	X(rma_uses_virtual_addresses_in_basic_mode)  \
	X(atomics_compute_what_the_manual_says)      \
	X(atomics_cover_vectors_and_know_their_limits)
#define DECLARE(name) void name(void);
MESSAGE_CASES(DECLARE)
RMA_CASES(DECLARE)

#endif
