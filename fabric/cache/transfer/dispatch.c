/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decodes the messages of other members, and passes each to the part that handles its type.
 */
#include "transfer/fetch.h"

#include <inttypes.h>
#include <unistd.h>
#include <weft/log.h>

static void count_malformed(struct weft_cache_cluster *cluster)
{
	cluster->malformed++;
	if (!(cluster->malformed & (cluster->malformed - 1)))
		weft_log(WEFT_LOG_WARN, "cache", "malformed messages from other members: %" PRIu64, cluster->malformed);
}

static void on_report(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *report)
{
	weft__cache_broadcast_on_report(cluster, from, report);
	weft__hand_over_on_report(cluster, from, report);
	weft__hand_back_on_report(cluster, from, report);
	weft__removal_on_report(cluster, from, report);
	weft__records_on_report(cluster, from, report);
}

/* Version 0.1 takes a removal or a question about copies for a search, and answers with its tag. */
static void on_searched(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *answer)
{
	weft__removal_on_report(cluster, from,
				&(struct weft__transfer_message){.tag = answer->tag, .status = -WEFT_EVERSION});
	weft__census_on_answer(cluster, from, answer);
	weft__search_on_answer(cluster, from, answer);
}

static void on_copy_state(struct weft_cache_cluster *cluster, uint64_t from,
			  const struct weft__transfer_message *answer)
{
	weft__pins_on_answer(cluster, from, answer);
	weft__census_on_answer(cluster, from, answer);
}

/* A broadcast goes by its origin's grant, and its receivers pass it on to each other. */
static bool may_fetch(const struct weft_cache_cluster *cluster, const char *member,
		      const struct weft__transfer_message *request)
{
	return !cluster->holder || request->flags & TRANSFER_EXPECTED ||
	       weft__holder_authorize_member(cluster->holder, member, false) == 0;
}

static void on_request_or_reply(struct weft_cache_cluster *cluster, const char *from,
				const struct weft__transfer_message *message, bool is_trusted, bool is_relayed)
{
	if (message->type == TRANSFER_REQUEST && message->members[0] != weft_overlay_id(from))
		count_malformed(cluster);
	else if (message->type == TRANSFER_REQUEST)
		weft__serve_on_request(cluster, message, is_trusted && may_fetch(cluster, from, message), is_relayed);
	else if (is_trusted || !(message->flags & TRANSFER_SHARING))
		weft__receive_on_reply(cluster, message);
}

static void on_relayed(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *message)
{
	char name[WEFT_NAME_MAX + 1];

	on_request_or_reply(cluster, weft__transfer_name(cluster, from, name), message, true, true);
}

static transfer_handler_fn *const handlers[TRANSFER_TYPE_COUNT] = {
	[TRANSFER_QUERY] = weft__search_on_query,
	[TRANSFER_HOLDERS] = weft__search_on_answer,
	[TRANSFER_SEARCHED] = on_searched,
	[TRANSFER_PUSH] = weft__push_receive,
	[TRANSFER_REPORT] = on_report,
	[TRANSFER_REQUEST] = on_relayed,
	[TRANSFER_REPLY] = on_relayed,
	[TRANSFER_RELAY_QUERY] = weft__relay_on_query,
	[TRANSFER_RELAY_READY] = weft__relay_on_ready,
	[TRANSFER_COPY_QUERY] = weft__pins_on_query,
	[TRANSFER_COPY_STATE] = on_copy_state,
	[TRANSFER_REMOVE] = weft__removal_receive,
	[TRANSFER_HAND_OVER] = weft__push_receive,
	[TRANSFER_AGE_QUERY] = weft__records_on_age_query,
	[TRANSFER_AGE] = weft__records_on_age,
};

void weft__dispatch_overlay(const struct weft_overlay_message *received, void *user)
{
	struct weft_cache_cluster *cluster = user;
	struct weft__transfer_message message;
	struct weft__piece_fragment fragment;

	if (weft__piece_fragment_decode(received->data, received->len_bytes, &fragment)) {
		weft__receive_on_fragment(cluster, received->origin, &fragment);
	} else if (weft__transfer_decode(received->data, received->len_bytes, &message)) {
		weft__features_learn(cluster, received->origin, &message);
		handlers[message.type](cluster, received->origin, &message);
	} else {
		count_malformed(cluster);
	}
	weft__transfer_wake(cluster);
}

bool weft__transfer_trusts(const struct weft_rx *rx)
{
	uint32_t uid;

	return weft_rx_uid(rx, &uid) == 0 && (uid == UINT32_MAX || uid == 0 || uid == geteuid());
}

/* A channel belongs to the whole node, so a peer can address any of its workers. */
void weft__dispatch_control(struct weft_rx *rx, void *user)
{
	struct weft_cache_cluster *cluster = user;
	struct weft__transfer_message message;

	if (rx->worker != cluster->worker)
		return;
	if (!weft__transfer_decode(rx->data, rx->len_bytes, &message) ||
	    (message.type != TRANSFER_REQUEST && message.type != TRANSFER_REPLY))
		count_malformed(cluster);
	else
		on_request_or_reply(cluster, rx->peer, &message, weft__transfer_trusts(rx), false);
	weft__transfer_wake(cluster);
}
