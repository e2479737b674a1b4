/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The patterns that peers and subscriptions want.
 */
#include "topic/barrier.h"
#include "topic/loss.h"

#include <weft_internal/replay_topics.h>

#define OF_PEER(at) WEFT_CONTAINER_OF(at, struct topic_interest, in_peer)

struct topic_interest *weft__topic_interest_find(const struct topic_node *pattern, const struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &pattern->interests)
		if (TOPIC_INTEREST(at)->peer == peer)
			return TOPIC_INTEREST(at);
	return NULL;
}

struct interest_search {
	const struct topic_peer *peer;
	bool is_found;
};

static void search_pattern(struct topic_node *pattern, void *user)
{
	struct interest_search *search = user;

	search->is_found |= weft__topic_interest_find(pattern, search->peer) != NULL;
}

bool weft__topic_peer_wants(struct topic_core *core, const struct topic_peer *peer, const char *topic)
{
	struct interest_search search = {.peer = peer};

	weft__topic_index_patterns(&core->index, topic, search_pattern, &search);
	return search.is_found;
}

void weft__topic_interest_link(struct topic_core *core, struct topic_interest *interest, struct topic_node *pattern)
{
	interest->node = pattern;
	weft_list_push_back(&pattern->interests, &interest->in_node);
	topic_enlist(&core->index.patterns, &pattern->in_patterns);
}

void weft__topic_interest_unlink(struct topic_core *core, struct topic_interest *interest)
{
	weft__topic_interest_set(core, interest, TOPIC_DEMAND_NONE);
	weft_list_remove(&interest->in_node);
	if (weft_list_empty(&interest->node->interests))
		weft_list_remove(&interest->node->in_patterns);
	weft__topic_index_prune(&core->index, interest->node);
}

static void interest_free(struct topic_core *core, struct topic_interest *interest)
{
	weft__topic_interest_unlink(core, interest);
	weft_list_remove(&interest->in_peer);
	free(interest);
}

void weft__topic_interests_clear(struct topic_core *core, struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &peer->interests)
		interest_free(core, OF_PEER(at));
	peer->interest.pattern_bytes = 0;
}

/* NULL without memory. */
static struct topic_interest *find_or_add(struct topic_core *core, struct topic_peer *peer, const char *pattern)
{
	struct topic_node *node = weft__topic_index_add(&core->index, pattern);
	struct topic_interest *interest = node ? weft__topic_interest_find(node, peer) : NULL;

	if (!node || interest)
		return interest;
	interest = calloc(1, sizeof *interest);
	if (!interest) {
		weft__topic_index_prune(&core->index, node);
		return NULL;
	}
	interest->peer = peer;
	weft__topic_loss_on_pattern(core, peer, pattern);
	weft__topic_stall_on_pattern(core, peer, pattern);
	weft_list_push_back(&peer->interests, &interest->in_peer);
	weft__topic_interest_link(core, interest, node);
	return interest;
}

/* A deposed primary that hangs cannot unsubscribe. Ignoring a new one loses nothing, since publishers keep their messages. */
static bool is_fenced(const struct topic_core *core, const struct topic_interest *interest)
{
	bool is_unlisted = interest->announced == TOPIC_DEMAND_PRIMARY && core->primaries.is_known &&
			   topic_is_session(interest->peer);

	for (size_t i = 0; is_unlisted && i < WEFT_RECORDINGS_MAX; i++)
		is_unlisted = core->primaries.sessions[i] != interest->peer->status.digest;
	return is_unlisted;
}

/* It may free the interest. */
static void refresh(struct topic_core *core, struct topic_interest *interest)
{
	const struct topic_peer *peer = interest->peer;
	enum topic_demand demand;

	/* Without a signal, an inherited pattern would outlast a subscriber that was found and has exited. */
	if (!topic_is_recovering(peer) || (!topic_can_complete(peer) && interest->announced >= interest->inherited))
		interest->inherited = TOPIC_DEMAND_NONE;
	demand = topic_max(interest->announced, interest->inherited);
	if (topic_is_timed_out(peer) && (topic_is_away(peer) || !interest->announced))
		demand = topic_min(demand, TOPIC_DEMAND_DROPPING);
	else if (topic_is_timed_out(peer))
		demand = interest->announced;
	weft__topic_interest_set(core, interest, is_fenced(core, interest) ? TOPIC_DEMAND_NONE : demand);
	weft__topic_interest_match(core, interest);
	if (!demand)
		interest_free(core, interest);
}

void weft__topic_interests_refresh(struct topic_core *core, struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &peer->interests)
		refresh(core, OF_PEER(at));
}

void weft__topic_primaries_set(struct topic_core *core, const struct topic_primaries *primaries)
{
	core->primaries = *primaries;
	WEFT_LIST_FOR_EACH(peer, &core->peers)
		WEFT_LIST_FOR_EACH(at, &TOPIC_PEER(peer)->interests)
			if (OF_PEER(at)->announced == TOPIC_DEMAND_PRIMARY)
				refresh(core, OF_PEER(at));
}

void weft__topic_interests_inherit(struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &peer->interests) {
		OF_PEER(at)->inherited = topic_max(OF_PEER(at)->inherited, OF_PEER(at)->announced);
		OF_PEER(at)->announced = TOPIC_DEMAND_NONE;
		OF_PEER(at)->version = 0;
	}
	peer->interest.pattern_bytes = peer->interest.version = 0;
}

/* Applies what the peer has said. It may free the interest. */
static void update(struct topic_core *core, struct topic_interest *interest, enum topic_demand demand)
{
	size_t len_bytes = strlen(interest->node->name) + 2;

	interest->peer->interest.pattern_bytes += demand ? len_bytes : 0;
	interest->peer->interest.pattern_bytes -= interest->announced ? len_bytes : 0;
	interest->announced = demand;
	refresh(core, interest);
}

/* A byte and a string. The text is copied, since the frame may be in the sender's memory. False at the end, and if it fails. */
static bool decode_pattern(struct weft__decoder *in, unsigned int *kind, char pattern[WEFT_TOPIC_NAME_MAX + 1])
{
	size_t len;

	if (!in->left_bytes)
		return false;
	*kind = (unsigned int)weft__decode_uint(in, 1);
	len = strnlen((const char *)in->next, topic_min(in->left_bytes, WEFT_TOPIC_NAME_MAX));
	memcpy(pattern, in->next, len);
	pattern[len] = '\0';
	weft__decode_bytes(in, len);
	in->failed |= weft__decode_uint(in, 1) != 0 || !weft__topic_is_valid(pattern, true);
	return !in->failed;
}

/* kind is a code of TOPIC_CHANGES. */
static enum topic_demand demand_of_kind(unsigned int kind)
{
	static const enum topic_demand demands[] = {TOPIC_DEMAND_NONE, TOPIC_DEMAND_DROPPING, TOPIC_DEMAND_BLOCKING,
						    TOPIC_DEMAND_REQUIRED, TOPIC_DEMAND_PRIMARY};

	return kind <= TOPIC_KIND_PRIMARY ? demands[kind] : TOPIC_DEMAND_REQUIRED;
}

static bool is_valid(struct weft__decoder in, unsigned int kind_max)
{
	char pattern[WEFT_TOPIC_NAME_MAX + 1];
	unsigned int kind;

	if (in.failed || in.left_bytes > TOPIC_INTEREST_MAX_BYTES)
		return false;
	while (decode_pattern(&in, &kind, pattern))
		if (kind > kind_max)
			return false;
	return !in.failed;
}

/* False without memory. */
static bool receive_pattern(struct topic_core *core, struct topic_peer *peer, uint64_t version, const char *pattern,
			    enum topic_demand demand)
{
	struct topic_interest *interest = find_or_add(core, peer, pattern);

	if (!interest) {
		topic_request(core, peer, TOPIC_DUE_QUERY);
		return false;
	}
	interest->version = version;
	if (demand)
		weft__topic_check_pattern(core, peer, pattern);
	/* Only recorders take replays' requests, and sessions of version 0.2.0 send no id. */
	if (demand && core->on_newer_format && !peer->member && peer->status.digest && weft__is_replay_request(pattern))
		core->on_newer_format(core->newer_format_user);
	update(core, interest, demand);
	return true;
}

/* A host that asks may have forgotten its streams to us. It closes those that we acknowledge, and subscribers are told. */
static void answer(struct topic_core *core, struct topic_peer *peer)
{
	topic_request(core, peer, TOPIC_DUE_REPLY);
	if (peer->zone != TOPIC_ZONE_HOSTS)
		return;
	WEFT_LIST_FOR_EACH(at, &core->streams)
		if (TOPIC_STREAM(at)->upstream == peer) {
			topic_request_ack(TOPIC_STREAM(at), TOPIC_ACK_NOW);
			topic_touch(core, TOPIC_STREAM(at));
		}
}

bool weft__topic_interest_receive(struct topic_core *core, struct topic_peer *peer, uint64_t digest, uint64_t version,
				  struct weft__decoder *in)
{
	bool is_query = weft__decode_uint(in, 1);
	char pattern[WEFT_TOPIC_NAME_MAX + 1];
	unsigned int blocks;

	if (!is_valid(*in, UINT8_MAX))
		return false;
	peer->interest.hosts_digest = digest ?: peer->interest.hosts_digest;
	if (is_query)
		answer(core, peer);
	if (version <= peer->interest.version)
		return true;
	while (decode_pattern(in, &blocks, pattern))
		if (!receive_pattern(core, peer, version, pattern, demand_of_kind(blocks + 1)))
			return true;
	WEFT_LIST_FOR_EACH(at, &peer->interests)
		if (OF_PEER(at)->version != version)
			update(core, OF_PEER(at), TOPIC_DEMAND_NONE);
	weft__topic_barrier_on_interest(core, peer);
	peer->interest.version = version;
	weft__topic_peer_review(core, peer);
	return true;
}

bool weft__topic_changes_receive(struct topic_core *core, struct topic_peer *peer, uint64_t version,
				 struct weft__decoder *in)
{
	char pattern[WEFT_TOPIC_NAME_MAX + 1];
	unsigned int demand;

	if (!is_valid(*in, TOPIC_KIND_PRIMARY))
		return false;
	if (version <= peer->interest.version)
		return true;
	/* No valid list exceeds the limit between two versions, so a peer can make us keep one frame more at most. */
	if (!peer->interest.version || version != peer->interest.version + 1 ||
	    peer->interest.pattern_bytes > TOPIC_INTEREST_MAX_BYTES) {
		topic_request(core, peer, TOPIC_DUE_QUERY);
		return true;
	}
	while (decode_pattern(in, &demand, pattern))
		if (!receive_pattern(core, peer, version, pattern, demand_of_kind(demand)))
			return true;
	weft__topic_barrier_on_interest(core, peer);
	peer->interest.version = version;
	weft__topic_peer_review(core, peer);
	return true;
}
