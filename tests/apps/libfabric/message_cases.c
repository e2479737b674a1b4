/* SPDX-License-Identifier: Apache-2.0 */
/*
 * fi_msg(3) and fi_tagged(3).
 */
#include "patience.h"
#include "sides.h"

static const size_t both_protocols[] = {100, LARGE};

static void transfer(struct side *to, size_t len, uint64_t data, bool is_expected)
{
	struct fi_cq_err_entry entry;

	memset(in, 0, sizeof in);
	if (is_expected)
		MUST(fi_trecv(to->ep, in, LARGE, NULL, FI_ADDR_UNSPEC, len, 0, in));
	POST(fi_tsenddata(a.ep, out, len, NULL, data, PEER, len, out));
	if (!is_expected) {
		catch_up();
		MUST(fi_trecv(to->ep, in, LARGE, NULL, FI_ADDR_UNSPEC, len, 0, in));
	}
	entry = expect(to, in, 0);
	CU_ASSERT(entry.flags == (FI_TAGGED | FI_RECV | FI_REMOTE_CQ_DATA));
	CU_ASSERT(entry.len == len && entry.tag == len && entry.data == data);
	CU_ASSERT(!memcmp(in, out, len) && (len == LARGE || !in[len]));
	CU_ASSERT(expect(&a, out, 0).flags == (FI_TAGGED | FI_SEND));
}

void messages_of_all_sizes_arrive_expected_or_not(void)
{
	static const size_t sizes[] = {0, 1, 64, 65, 200, 201, 224, 225, 4096, 16384, 16385, 65536, 65537, LARGE};

	open_sides(make_hints(), 0);
	for (size_t i = 0; i < 4 * sizeof sizes / sizeof *sizes; i++)
		transfer(&b, sizes[i / 4], i & 1 ? UINT64_MAX - 1 : 7, i & 2);
	for (size_t i = 0; i < 2; i++) { /* and to the sender itself */
		uint64_t count = fi_cntr_read(a.received);

		memset(in, 0, sizeof in);
		MUST(fi_recv(a.ep, in, LARGE, NULL, SELF, NULL));
		POST(fi_send(a.ep, out, both_protocols[i], NULL, SELF, NULL));
		expect(&a, NULL, 0);
		expect(&a, NULL, 0);
		CU_ASSERT(!memcmp(in, out, both_protocols[i]) && fi_cntr_read(a.received) == count + 1);
	}
	close_sides();
}

void messages_match_by_tag_and_source_in_order(void)
{
	struct fi_cq_tagged_entry entry;
	char contexts[4];
	fi_addr_t source;

	open_sides(make_hints(), FI_SELECTIVE_COMPLETION);
	MUST(fi_control(&b.ep->fid, FI_SETOPSFLAG, &(uint64_t){FI_RECV | FI_COMPLETION}));
	MUST(fi_trecv(b.ep, in, 1, NULL, SELF, 0, UINT64_MAX, &contexts[0]));
	MUST(fi_recv(b.ep, in, 1, NULL, PEER, &contexts[1]));
	POST(fi_tsend(a.ep, out, LARGE, NULL, PEER, 0x21, NULL));
	POST(fi_tsend(a.ep, out, 1, NULL, PEER, 0x22, NULL));
	POST(fi_tsend(a.ep, out, 2, NULL, PEER, 0x31, NULL));
	catch_up();
	MUST(fi_trecv(b.ep, in, LARGE, NULL, PEER, 0x30, 0xf, &contexts[2]));
	CU_ASSERT(expect(&b, &contexts[2], 0).tag == 0x31);
	MUST(fi_trecv(b.ep, in, LARGE, NULL, PEER, 0x20, 0xf, &contexts[3]));
	CU_ASSERT(expect(&b, &contexts[3], 0).len == LARGE);
	MUST(fi_trecv(b.ep, in, LARGE, NULL, FI_ADDR_UNSPEC, 0x20, 0xf, NULL));
	CU_ASSERT(fi_cq_readfrom(b.cq, &entry, 1, &source) == 1 && entry.tag == 0x22 && source == PEER);
	for (int i = 0; i < 2; i++) {
		MUST(fi_cancel(&b.ep->fid, &contexts[i]));
		expect(&b, &contexts[i], FI_ECANCELED);
	}
	CU_ASSERT(fi_cancel(&b.ep->fid, contexts) == -FI_ENOENT && fi_cntr_readerr(b.received) == 2);
	CU_ASSERT(is_quiet(&a)); /* nobody asked for its completions */
	CU_ASSERT(fi_send(a.ep, out, 1, NULL, 2, NULL) == -FI_EINVAL);
	close_sides();
}

void messages_are_gathered_and_scattered(void)
{
	open_sides(make_hints(), 0);
	for (size_t i = 0; i < 2; i++) {
		size_t len = both_protocols[i];
		struct iovec from[5] = {{out, 7},
					{NULL, 0},
					{out + 7, len / 2},
					{out + 7 + len / 2, len - len / 2 - 7}};
		struct iovec to[] = {{in + 50, len - 50}, {in, 50}};

		MUST(fi_recvv(b.ep, to, NULL, 2, PEER, in));
		CU_ASSERT(fi_sendv(a.ep, from, NULL, 5, PEER, out) == -FI_EINVAL);
		POST(fi_sendv(a.ep, from, NULL, 4, PEER, out));
		CU_ASSERT(expect(&b, in, 0).len == len);
		expect(&a, out, 0);
		CU_ASSERT(!memcmp(in + 50, out, len - 50) && !memcmp(in, out + len - 50, 50));
	}
	close_sides();
}

void a_long_message_is_truncated(void)
{
	open_sides(make_hints(), 0);
	for (size_t i = 0; i < 4; i++) {
		size_t len = both_protocols[i / 2], room = i & 1 ? len - 30 : 0;
		struct fi_cq_err_entry entry;

		memset(in, 0, sizeof in);
		MUST(fi_recv(b.ep, in, room, NULL, PEER, in));
		POST(fi_send(a.ep, out, len, NULL, PEER, out));
		entry = expect(&b, in, FI_ETRUNC);
		CU_ASSERT(entry.len == room && entry.olen == len - room && !memcmp(in, out, room) && !in[room]);
		expect(&a, out, 0);
	}
	close_sides();
}

static struct fi_cq_err_entry probe(uint64_t tag, uint64_t flags, struct fi_context *context, int error)
{
	struct fi_msg_tagged msg = {&(struct iovec){in, LARGE}, NULL, 1, PEER, tag, 0, context, 0};

	MUST(fi_trecvmsg(b.ep, &msg, flags));
	return expect(&b, context, error);
}

void messages_are_peeked_claimed_and_discarded(void)
{
	struct fi_context first, second;

	open_sides(make_hints(), 0);
	for (size_t i = 0; i < 2; i++) {
		size_t len = both_protocols[i];
		struct fi_cq_err_entry entry;

		for (size_t n = 0; n < 3; n++)
			POST(fi_tsenddata(a.ep, out, len - n, NULL, n, PEER, 5, out));
		catch_up();
		probe(6, FI_PEEK, &first, FI_ENOMSG);
		entry = probe(5, FI_PEEK, &first, 0);
		CU_ASSERT(entry.len == len && entry.tag == 5 && !entry.buf);
		CU_ASSERT(probe(5, FI_PEEK | FI_CLAIM, &first, 0).data == 0);
		CU_ASSERT(probe(5, FI_PEEK | FI_CLAIM, &second, 0).data == 1);
		CU_ASSERT(probe(5, FI_PEEK | FI_DISCARD, NULL, 0).data == 2);
		probe(5, FI_PEEK, NULL, FI_ENOMSG);
		CU_ASSERT(probe(0, FI_CLAIM, &second, 0).len == len - 1 && !memcmp(in, out, len - 1));
		probe(0, FI_CLAIM | FI_DISCARD, &first, 0);
		CU_ASSERT(!in[len - 1]);
		for (size_t n = 0; n < 3; n++)
			expect(&a, out, 0);
	}
	close_sides();
}

void messages_share_a_multi_receive_buffer(void)
{
	static const size_t sizes[] = {10, 100000, 100000, 20};
	struct fi_msg msg = {&(struct iovec){in, 200100}, NULL, 1, FI_ADDR_UNSPEC, in, 0};
	size_t total = 0;

	open_sides(make_hints(), 0);
	MUST(fi_setopt(&b.ep->fid, FI_OPT_ENDPOINT, FI_OPT_MIN_MULTI_RECV, &(size_t){80}, sizeof(size_t)));
	for (size_t i = 0; i < 4; total += sizes[i++]) {
		if (i == 2) { /* two are unexpected */
			catch_up();
			MUST(fi_recvmsg(b.ep, &msg, FI_MULTI_RECV));
		}
		POST(fi_senddata(a.ep, out + total, sizes[i], NULL, total, PEER, out));
	}
	for (size_t i = 0; i < 4; i++) {
		struct fi_cq_err_entry entry = expect(&b, in, 0);

		CU_ASSERT(entry.buf == in + entry.data && !!(entry.flags & FI_MULTI_RECV) == (i == 3));
	}
	CU_ASSERT(!memcmp(in, out, total) && fi_cancel(&b.ep->fid, in) == -FI_ENOENT);
	MUST(fi_recvmsg(b.ep, &msg, FI_MULTI_RECV));
	MUST(fi_cancel(&b.ep->fid, in));
	CU_ASSERT(expect(&b, in, FI_ECANCELED).flags & FI_MULTI_RECV);
	close_sides();
}

void injected_messages_count_but_do_not_complete(void)
{
	unsigned char buffer[4096];
	struct fi_msg msg = {&(struct iovec){buffer, sizeof buffer}, NULL, 1, PEER, out, 0};

	open_sides(make_hints(), 0);
	CU_ASSERT(fi_inject(a.ep, out, a.info->tx_attr->inject_size + 1, PEER) == -FI_EMSGSIZE);
	memcpy(buffer, out, sizeof buffer);
	POST(fi_sendmsg(a.ep, &msg, FI_INJECT)); /* queued, since there is no link yet */
	memset(buffer, 0, sizeof buffer);
	POST(fi_injectdata(a.ep, out, sizeof buffer, 9, PEER));
	for (uint64_t i = 0; i < 2; i++) {
		memset(in, 0, sizeof buffer);
		MUST(fi_recv(b.ep, in, LARGE, NULL, PEER, in));
		CU_ASSERT(expect(&b, in, 0).data == 9 * i && !memcmp(in, out, sizeof buffer));
	}
	expect(&a, out, 0);
	CU_ASSERT(is_quiet(&a) && fi_cntr_read(a.sent) == 2);
	close_sides();
}

void unexpected_messages_never_block_a_later_one(void)
{
	const uint64_t count = 10000; /* beyond the queue size, and every window and table of weft */

	open_sides(make_hints(), FI_SELECTIVE_COMPLETION);
	for (uint64_t i = 0; i < count; i++)
		POST(fi_tsenddata(a.ep, out, i & 1 ? LARGE : 1000, NULL, i, PEER, 1, NULL));
	catch_up();
	for (uint64_t i = 0; i < count; i++) {
		MUST(fi_trecvmsg(b.ep, &(struct fi_msg_tagged){.addr = PEER, .tag = 1}, FI_PEEK | FI_DISCARD));
		CU_ASSERT_FATAL(expect(&b, NULL, 0).data == i);
	}
	CU_ASSERT(PATIENCE_UNTIL(progress(), fi_cntr_read(a.sent) == count + 1));
	close_sides();
}

void a_message_completes_at_the_level_asked_for(void)
{
	struct fi_msg_tagged msg = {&(struct iovec){out, 10}, NULL, 1, PEER, 1, 0, out, 0};

	open_sides(make_hints(), 0);
	CU_ASSERT(fi_tsendmsg(a.ep, &msg, FI_COMMIT_COMPLETE) == -FI_EBADFLAGS);
	POST(fi_tsendmsg(a.ep, &msg, FI_DELIVERY_COMPLETE));
	expect(&a, out, 0);
	probe(1, FI_PEEK | FI_DISCARD, NULL, 0);
	POST(fi_tsendmsg(a.ep, &msg, FI_MATCH_COMPLETE));
	catch_up();
	msg.tag = 2;
	msg.context = in;
	POST(fi_tsendmsg(a.ep, &msg, FI_FENCE | FI_TRANSMIT_COMPLETE));
	for (int i = 0; i < 1000; i++)
		progress();
	CU_ASSERT(is_quiet(&a));
	probe(2, FI_PEEK, NULL, FI_ENOMSG);
	probe(1, 0, NULL, 0);
	expect(&a, out, 0);
	expect(&a, in, 0);
	probe(2, FI_PEEK, NULL, 0);
	close_sides();
}

/* Both sides connect at once, so each may have a link of its own, and the two end in any order. */
static void open_two_links(void)
{
	open_sides(make_hints(), FI_SELECTIVE_COMPLETION);
	MUST(fi_tsend(a.ep, NULL, 0, NULL, PEER, 0, NULL));
	MUST(fi_tsend(b.ep, NULL, 0, NULL, PEER, 0, NULL));
	CU_ASSERT_FATAL(PATIENCE_UNTIL(progress(), fi_cntr_read(a.sent) && fi_cntr_read(b.sent)));
	catch_up();
}

void messages_survive_a_close_that_follows_them(void)
{
	const uint64_t count = 40; /* more than one poll takes */

	for (int i = 0; i < 8; i++) {
		struct side *from = i & 1 ? &a : &b, *to = i & 1 ? &b : &a;
		struct side *first = i & 2 ? from : to, *last = i & 2 ? to : from;
		size_t len = both_protocols[i / 4];
		struct fid_cntr *cntrs[2];
		uint64_t goals[2];

		open_two_links();
		for (int n = 0; n < 2; n++) {
			cntrs[n] = (n ? last : first) == from ? from->sent : to->received;
			goals[n] = fi_cntr_read(cntrs[n]) + count;
		}
		for (uint64_t n = 0; n < count; n++) {
			MUST(fi_recv(to->ep, in, len, NULL, PEER, NULL));
			MUST(fi_send(from->ep, out, len, NULL, PEER, NULL));
		}
		MUST(fi_cntr_wait(cntrs[0], goals[0], 60000));
		close_side(first);
		CU_ASSERT(fi_cntr_wait(cntrs[1], goals[1], 60000) == 0 && is_quiet(last));
		close_sides();
	}
}

/* The receiver is in the same domain, which the close holds. */
void injected_messages_outlive_their_endpoint(void)
{
	struct fi_msg msg = {&(struct iovec){out, 4096}, NULL, 1, SELF, NULL, 0};
	const uint64_t count = 3000; /* beyond the window */
	struct fid_ep *ep;

	open_sides(make_hints(), FI_SELECTIVE_COMPLETION);
	MUST(fi_endpoint(a.domain, a.info, &ep, NULL));
	MUST(fi_ep_bind(ep, &a.av->fid, 0));
	MUST(fi_ep_bind(ep, &a.sent->fid, FI_SEND));
	MUST(fi_enable(ep));
	for (uint64_t i = 0; i < count; i++) {
		MUST(fi_recv(a.ep, in, LARGE, NULL, FI_ADDR_UNSPEC, NULL));
		POST(fi_sendmsg(ep, &msg, FI_INJECT));
	}
	MUST(fi_close(&ep->fid));
	CU_ASSERT(fi_cntr_wait(a.received, count, 60000) == 0);
	close_sides();
}

/* Closing gives the send's buffer back to the application, so the receiver must not read it any more. */
void an_abandoned_message_is_not_received(void)
{
	open_two_links();
	MUST(fi_send(a.ep, out, LARGE, NULL, PEER, NULL));
	catch_up();
	close_side(&a);
	memset(out, 0, LARGE);
	MUST(fi_recvmsg(b.ep, &(struct fi_msg){&(struct iovec){in, LARGE}, NULL, 1, PEER, in, 0}, FI_COMPLETION));
	expect(&b, in, FI_ESHUTDOWN);
	close_sides();
}

void a_closed_peer_ends_pending_messages(void)
{
	open_sides(make_hints(), 0);
	POST(fi_tsend(b.ep, out, LARGE, NULL, PEER, 1, out));
	POST(fi_tsend(a.ep, out, LARGE, NULL, PEER, 2, out));
	POST(fi_tsend(a.ep, out, 100, NULL, PEER, 3, out));
	catch_up();
	close_side(&a);
	expect(&b, out, FI_ESHUTDOWN);
	CU_ASSERT(fi_cntr_wait(b.sent, 1, 0) == -FI_EAVAIL); /* also for an error from before the call, but only once */
	CU_ASSERT(fi_cntr_wait(b.sent, 1, 0) == -FI_ETIMEDOUT);
	probe(2, 0, NULL, FI_ESHUTDOWN);
	CU_ASSERT(probe(3, 0, NULL, 0).len == 100);
	CU_ASSERT(fi_inject(b.ep, out, 1, PEER) == -FI_ESHUTDOWN);
	close_sides();
}

void a_flood_of_messages_pauses_until_a_later_one_is_wanted(void)
{
	const uint64_t count = 4000; /* 64 MB */

	for (int sleeps = 0; sleeps < 2; sleeps++) {
		uint64_t sent = 0;

		open_sides(make_hints(), FI_SELECTIVE_COMPLETION);
		catch_up();
		for (uint64_t i = 0; i < count; i++)
			MUST(fi_tsenddata(a.ep, out, 16000, NULL, i, PEER, 1, NULL));
		while (fi_cntr_wait(a.sent, sent + 1, 200) == 0) /* only b's progress thread receives */
			sent = fi_cntr_read(a.sent);
		CU_ASSERT(sent < count * 3 / 4);
		if (sleeps) {
			MUST(fi_tsend(a.ep, out, 1, NULL, PEER, 2, NULL));
			MUST(fi_trecv(b.ep, in, 1, NULL, PEER, 2, 0, NULL));
			MUST(fi_cntr_wait(b.received, 2, 60000));
		}
		catch_up();
		for (uint64_t i = 0; i < count; i++)
			CU_ASSERT_FATAL(probe(1, FI_PEEK | FI_DISCARD, NULL, 0).data == i);
		close_sides();
	}
}

/* The peer is freed when it has both closed and been removed, in either order, unless a message refers to it. */
void a_removed_peer_leaves_its_messages(void)
{
	for (int variant = 0; variant < 4; variant++) {
		bool removes_first = variant & 1, has_message = variant & 2;

		open_sides(make_hints(), 0);
		catch_up();
		if (has_message)
			POST(fi_inject(a.ep, out, 10, PEER));
		POST(fi_tsend(b.ep, out, LARGE, NULL, PEER, 1, out));
		catch_up();
		if (removes_first)
			MUST(fi_av_remove(b.av, &(fi_addr_t){PEER}, 1, 0));
		close_side(&a);
		expect(&b, out, FI_ESHUTDOWN);
		if (!removes_first)
			MUST(fi_av_remove(b.av, &(fi_addr_t){PEER}, 1, 0));
		CU_ASSERT(fi_inject(b.ep, out, 1, PEER) == -FI_EINVAL);
		MUST(fi_recv(b.ep, in, LARGE, NULL, FI_ADDR_UNSPEC, in));
		CU_ASSERT(has_message ? expect(&b, in, 0).len == 10 : is_quiet(&b));
		close_sides();
	}
}

void a_burst_of_messages_needs_no_further_call(void)
{
	const size_t count = 40, len = 50;
	struct fi_cq_tagged_entry entry;

	open_sides(make_hints(), 0);
	POST(fi_tinject(a.ep, out, 0, PEER, UINT64_MAX)); /* connects */
	for (size_t i = 0; i < count; i++)
		MUST(fi_trecv(b.ep, in + i * len, len, NULL, PEER, i, 0, in + i));
	for (size_t i = 0; i < count; i++)
		MUST(fi_tsendmsg(a.ep,
				 &(struct fi_msg_tagged){&(struct iovec){out + i * len, i}, NULL, 1, PEER, i,
							 .data = i + 7},
				 FI_REMOTE_CQ_DATA | FI_MORE));
	for (size_t i = 0; i < count; i++) {
		fi_addr_t source;

		CU_ASSERT_FATAL(fi_cq_sreadfrom(b.cq, &entry, 1, &source, NULL, 60000) == 1);
		CU_ASSERT(entry.op_context == in + i && entry.flags == (FI_TAGGED | FI_RECV | FI_REMOTE_CQ_DATA));
		CU_ASSERT(entry.len == i && entry.tag == i && entry.data == i + 7 && source == PEER);
		CU_ASSERT(!memcmp(in + i * len, out + i * len, i) && !in[i * len + i]);
	}
	close_sides();
}
