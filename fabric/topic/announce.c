/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells peers which patterns we want. A peer that has the previous version gets only the changes. Any other gets the whole
 * list, which also repairs a loss.
 */
#include "topic/barrier.h"
#include "topic/id_set.h"
#include "topic/loss.h"

#include <weft/hash.h>

#define GROUP(at) WEFT_CONTAINER_OF(at, struct topic_group, link)
#define PATTERN(at) WEFT_CONTAINER_OF(at, struct topic_node, in_patterns)
#define BROADCAST_HOSTS_MIN 8u
#define SHORT_LIST_BYTES 1024u /* not worth asking a silent host whether it accepts changes */

static bool refuses(const struct topic_group *group, uint32_t uid)
{
	for (unsigned int i = 0; i < group->allowed_count; i++)
		if (group->allowed_uids[i] == uid)
			return false;
	return group->allowed_count > 0;
}

/* If in doubt, not: a subscriber cannot take one stream from two peers. */
bool weft__topic_forwards(const struct topic_group *a, const struct topic_group *b)
{
	return a->zone != b->zone || (a->uid != b->uid && (refuses(a, b->uid) || refuses(b, a->uid)));
}

static bool is_told(const struct topic_group *group, const struct topic_interest *interest)
{
	return !interest->peer || weft__topic_forwards(interest->peer->group, group);
}

/* The highest demand for a pattern that the group is told of, without one interest. Stops looking at enough. */
static enum topic_demand demand_for(const struct topic_group *group, const struct topic_node *pattern,
				    const struct topic_interest *except, enum topic_demand enough)
{
	enum topic_demand demand = TOPIC_DEMAND_NONE;

	WEFT_LIST_FOR_EACH(at, &pattern->interests) {
		const struct topic_interest *interest = TOPIC_INTEREST(at);

		if (interest != except && interest->demand > demand && is_told(group, interest))
			demand = interest->demand;
		if (demand >= enough)
			break;
	}
	return demand;
}

/* A demand's code in TOPIC_CHANGES. In TOPIC_INTEREST it is one less. */
static unsigned int kind_of(enum topic_demand demand)
{
	return demand == TOPIC_DEMAND_PRIMARY ? TOPIC_KIND_PRIMARY : demand - (demand > TOPIC_DEMAND_PRIMARY);
}

/*
 * Only bridges are told which interest is a primary's. A primary does not block the sessions of its host, which could not fence
 * it: they wait for its receipts instead. Old sessions cannot, so they reach it through the bridge.
 */
static unsigned int kind_for(const struct topic_core *core, const struct topic_peer *peer, unsigned int kind)
{
	if (kind != TOPIC_KIND_PRIMARY || !topic_is_session(peer))
		return kind;
	if (core->is_bridge)
		return kind_of(TOPIC_DEMAND_BLOCKING);
	return kind_of(topic_is_old_session(peer) ? TOPIC_DEMAND_NONE : TOPIC_DEMAND_DROPPING);
}

/* Whether the peer may be an old session, and would then get another list than its group. */
static bool needs_own_list(const struct topic_core *core, const struct topic_peer *peer)
{
	return topic_is_old_session(peer) && (core->is_bridge ? core->recordings && core->recordings->replicated
							      : peer->group->patterns[TOPIC_DEMAND_PRIMARY] != 0);
}

static void encode_pattern(struct weft__encoder *out, unsigned int kind, const char *pattern)
{
	weft__encode_uint(out, kind, 1);
	weft__encode_bytes(out, pattern, strlen(pattern) + 1);
}

static void record(struct topic_group *group, const char *pattern, enum topic_demand before, enum topic_demand after)
{
	size_t len_bytes = strlen(pattern) + 2;

	if (before == after)
		return;
	group->list_bytes = group->list_bytes + (after ? len_bytes : 0) - (before ? len_bytes : 0);
	group->patterns[before] -= before != TOPIC_DEMAND_NONE;
	group->patterns[after] += after != TOPIC_DEMAND_NONE;
	encode_pattern(&group->changes, kind_of(after), pattern);
}

void weft__topic_interest_set(struct topic_core *core, struct topic_interest *interest, enum topic_demand demand)
{
	enum topic_demand before = interest->demand;

	if (demand == before)
		return;
	WEFT_LIST_FOR_EACH(at, &core->groups)
		if (is_told(GROUP(at), interest)) {
			enum topic_demand others = demand_for(GROUP(at), interest->node, interest,
							      topic_max(before, demand));

			record(GROUP(at), interest->node->name, topic_max(others, before), topic_max(others, demand));
			if (GROUP(at)->zone == TOPIC_ZONE_HOSTS && !others && !before)
				weft__topic_outage_on_pattern(core, interest->node->name);
		}
	if (interest->peer)
		core->required_interests += (demand == TOPIC_DEMAND_REQUIRED) - (before == TOPIC_DEMAND_REQUIRED);
	interest->demand = demand;
	core->is_interest_stale = true;
}

/* Starts a new version if the list has changed. One that exceeds a frame is replaced by ">", and we filter here. */
static void commit(struct topic_core *core, struct topic_group *group)
{
	enum topic_demand wildcard = group->list_bytes > TOPIC_INTEREST_MAX_BYTES ? TOPIC_DEMAND_REQUIRED
										  : TOPIC_DEMAND_NONE;

	while (wildcard && !group->patterns[wildcard])
		wildcard--;
	if (wildcard != group->wildcard || (!wildcard && (group->changes.len_bytes || group->changes.failed))) {
		group->version++;
		core->is_interest_due = true;
	}
	group->changes.failed |= wildcard || group->wildcard;
	group->wildcard = wildcard;
}

static void forget_changes(struct topic_group *group)
{
	group->changes = WEFT__ENCODER(group->change_bytes);
}

static bool is_same(const struct topic_group *a, const struct topic_group *b)
{
	return a->zone == b->zone && a->uid == b->uid && a->allowed_count == b->allowed_count &&
	       memcmp(a->allowed_uids, b->allowed_uids, a->allowed_count * sizeof *a->allowed_uids) == 0;
}

static struct topic_group *group_new(const struct topic_core *core, const struct topic_peer *peer)
{
	struct weft__decoder uids = peer->allowed_uids;
	size_t count = core->is_bridge ? uids.left_bytes / 4 : 0;
	struct topic_group *group = calloc(1, sizeof *group + count * sizeof *group->allowed_uids);

	if (!group)
		return NULL;
	group->zone = peer->zone;
	group->uid = core->is_bridge ? peer->uid : 0;
	group->allowed_uids = (uint32_t *)(group + 1);
	while (group->allowed_count < count)
		group->allowed_uids[group->allowed_count++] = (uint32_t)weft__decode_uint(&uids, 4);
	return group;
}

struct topic_group *weft__topic_group_join(struct topic_core *core, const struct topic_peer *peer)
{
	struct topic_group *group = group_new(core, peer);

	if (!group)
		return NULL;
	WEFT_LIST_FOR_EACH(at, &core->groups)
		if (is_same(GROUP(at), group)) {
			free(group);
			GROUP(at)->peers++;
			return GROUP(at);
		}
	group->peers = 1;
	group->version = 1;
	forget_changes(group);
	WEFT_LIST_FOR_EACH(at, &core->index.patterns)
		record(group, PATTERN(at)->name, TOPIC_DEMAND_NONE,
		       demand_for(group, PATTERN(at), NULL, TOPIC_DEMAND_REQUIRED));
	weft_list_push_back(&core->groups, &group->link);
	core->is_interest_stale = true;
	return group;
}

void weft__topic_group_leave(struct topic_group *group)
{
	/* A host that we have forgotten may still remember our version. */
	if (--group->peers || group->zone == TOPIC_ZONE_HOSTS)
		return;
	weft_list_remove(&group->link);
	free(group);
}

void weft__topic_announce_again(struct topic_core *core)
{
	WEFT_LIST_FOR_EACH(at, &core->groups) {
		if (!GROUP(at)->list_bytes)
			continue;
		GROUP(at)->version += GROUP(at)->wildcard != TOPIC_DEMAND_NONE;
		GROUP(at)->changes.failed = true;
	}
	core->is_interest_stale = core->is_interest_due = true;
}

void weft__topic_announce_recordings(struct topic_core *core)
{
	WEFT_LIST_FOR_EACH(at, &core->peers) {
		struct topic_group *group = TOPIC_PEER(at)->group;

		if (group->zone != TOPIC_ZONE_HOSTS)
			topic_request(core, TOPIC_PEER(at), TOPIC_DUE_STATUS);
		if (topic_is_old_session(TOPIC_PEER(at))) {
			group->version++;
			group->changes.failed = true;
		}
	}
}

void weft__topic_announce_reset(struct topic_core *core, struct topic_peer *peer, bool has_restarted)
{
	peer->announce.version = 0;
	if (has_restarted)
		peer->announce.flags = 0;
	core->is_interest_due = true;
}

bool weft__topic_announce_wildcard(struct topic_core *core, struct topic_peer *peer)
{
	const struct topic_node *all = weft__topic_index_find(&core->index, ">");
	enum topic_demand demand = all ? demand_for(peer->group, all, NULL, TOPIC_DEMAND_REQUIRED) : TOPIC_DEMAND_NONE;
	struct weft__encoder out = topic_frame(core, TOPIC_CHANGES, 0, peer->announce.version + 1);
	int rc;

	/* The session would offer us its local topics too, and a denial is final. */
	if (!peer->announce.version || core->authorize)
		return false;
	if (peer->announce.wildcard_after == peer->announce.version)
		return true;
	demand = topic_max(topic_max(demand, peer->group->wildcard), TOPIC_DEMAND_DROPPING);
	encode_pattern(&out, kind_for(core, peer, kind_of(demand)), ">");
	core->syncs.urgent_type = TOPIC_CHANGES;
	rc = peer->transport->send_control(peer, out.buffer, out.len_bytes);
	core->syncs.urgent_type = 0;
	if (rc < 0)
		return false;
	peer->announce.wildcard_after = peer->announce.version;
	/* The whole list must have a higher version, or the peer would ignore it. */
	peer->group->version = topic_max(peer->group->version, peer->announce.version + 2);
	/* Further requests wait for the next announcement, or they would find the whole group behind. */
	core->is_interest_stale = core->is_interest_due = true;
	return true;
}

uint64_t weft__topic_hosts_digest(const struct topic_core *core, const struct topic_peer *except)
{
	uint64_t sum = 0;

	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at) != except && TOPIC_PEER(at)->member && !topic_is_away(TOPIC_PEER(at)) &&
		    TOPIC_PEER(at)->interest.pattern_bytes)
			sum += weft_hash_string(TOPIC_PEER(at)->member);
	return sum | 1;
}

/* due is of enum topic_due. */
static size_t list_frame(struct topic_core *core, const struct topic_peer *peer, unsigned int due)
{
	const struct topic_group *group = peer->group;
	uint64_t digest = due & TOPIC_DUE_REPLY && peer->member ? weft__topic_hosts_digest(core, peer) : 0;
	uint64_t recordings = core->is_bridge && needs_own_list(core, peer) ? core->recordings->replicated : 0;
	enum topic_demand wildcard = topic_max(group->wildcard, recordings ? TOPIC_DEMAND_BLOCKING : 0);
	struct weft__encoder out = topic_frame(core, TOPIC_INTEREST, digest, group->version), header;

	weft__encode_uint(&out, !!(due & TOPIC_DUE_QUERY), 1);
	header = out;
	if (!group->wildcard) {
		WEFT_LIST_FOR_EACH(at, &core->index.patterns) {
			unsigned int kind = kind_for(core, peer,
						     kind_of(demand_for(group, PATTERN(at), NULL,
									TOPIC_DEMAND_REQUIRED)));

			if (kind)
				encode_pattern(&out, kind - 1, PATTERN(at)->name);
		}
	}
	/* The bridge blocks an old session also while a recording has no primary. A pattern's last entry counts. */
	for (; recordings; recordings &= recordings - 1) {
		const char *pattern = core->recordings->items[__builtin_ctzll(recordings)].pattern;
		const struct topic_node *node = weft__topic_index_find(&core->index, pattern);

		if (!node || demand_for(group, node, NULL, TOPIC_DEMAND_REQUIRED) <= TOPIC_DEMAND_DROPPING)
			encode_pattern(&out, kind_of(TOPIC_DEMAND_BLOCKING) - 1, pattern);
	}
	if (!group->wildcard && !out.failed)
		return out.len_bytes;
	WEFT_ASSERT(wildcard);
	encode_pattern(&header, (kind_for(core, peer, kind_of(wildcard)) ?: 1) - 1, ">");
	return header.len_bytes;
}

static size_t changes_frame(struct topic_core *core, const struct topic_peer *peer)
{
	const struct topic_group *group = peer->group;
	struct weft__encoder out = topic_frame(core, TOPIC_CHANGES, 0, group->version);

	for (size_t at = 0; at < group->changes.len_bytes;) {
		const char *pattern = (const char *)group->change_bytes + at + 1;

		encode_pattern(&out, kind_for(core, peer, group->change_bytes[at]), pattern);
		at += strlen(pattern) + 2;
	}
	return out.len_bytes;
}

/* What a bridge tells its sessions of the other hosts. A session sends its id as the digest. */
struct hosts_status {
	uint64_t digest;
	bool are_complete;
};

static bool is_list_stale(const struct topic_core *core)
{
	const _Atomic uint64_t *expiry_ns = core->list.expiry_ns;

	return core->list.is_stale ||
	       (expiry_ns && core->now_ns >= atomic_load_explicit(expiry_ns, memory_order_relaxed));
}

/* Sends it if it is due or has changed. It precedes the interest that it describes. */
static bool send_status(struct topic_core *core, struct topic_peer *peer, const struct hosts_status *hosts, bool is_due)
{
	bool is_host = peer->zone == TOPIC_ZONE_HOSTS;
	bool is_query = peer->announce.due & TOPIC_DUE_PROBE ||
			(!peer->status.flags && peer->group->list_bytes > SHORT_LIST_BYTES);
	unsigned int flags = !core->is_incomplete && (is_host || hosts->are_complete) ? TOPIC_STATUS_COMPLETE : 0;
	uint64_t digest = is_host ? 0 : hosts->digest;
	struct weft__encoder out;

	flags |= core->has_lost_bridge ? TOPIC_STATUS_LOST_BRIDGE : 0;
	flags |= core->losses.leaves_markers ? TOPIC_STATUS_MARKERS : 0;
	flags |= core->is_starting && !is_host ? TOPIC_STATUS_STARTING : 0;
	flags |= core->is_bridge && core->recordings && !is_host ? TOPIC_STATUS_RECORDINGS : 0;
	flags |= is_list_stale(core) && !is_host ? TOPIC_STATUS_STALE : 0;
	flags |= core->authorize && !is_host ? TOPIC_STATUS_RULES : 0;
	if (!is_due && (!peer->announce.flags ||
			((flags | TOPIC_STATUS_KNOWN) == peer->announce.flags && digest == peer->announce.digest)))
		return true;
	out = topic_frame(core, TOPIC_STATUS, digest, peer->group->version);
	weft__encode_uint(&out, flags | (is_query ? TOPIC_STATUS_QUERY : 0), 1);
	weft__encode_uint(&out, core->grace_ns, 8);
	if (flags & TOPIC_STATUS_STARTING)
		weft__encode_uint(&out, core->startup_deadline_ns - topic_min(core->now_ns, core->startup_deadline_ns),
				  8);
	if (flags & TOPIC_STATUS_RECORDINGS)
		weft__topic_recordings_encode(core, &out);
	if (!core->is_bridge)
		weft__encode_uint(&out, core->syncs.topics, 8);
	else if (!is_host)
		weft__topic_hosts_encode(core, digest, &out);
	weft__topic_outage_encode(core, peer, &out);
	if (peer->transport->send_control(peer, out.buffer, out.len_bytes) < 0)
		return false;
	peer->announce.due &= ~(unsigned int)(TOPIC_DUE_STATUS | TOPIC_DUE_PROBE);
	peer->announce.flags = flags | TOPIC_STATUS_KNOWN;
	peer->announce.digest = digest;
	return true;
}

static bool takes_changes(const struct topic_peer *peer)
{
	const struct topic_group *group = peer->group;

	return peer->status.flags && peer->announce.version && peer->announce.version + 1 == group->version &&
	       group->changes.len_bytes && !group->changes.failed;
}

static bool awaits_broadcast(struct topic_peer *peer)
{
	return peer->transport->takes_broadcast_interest && !topic_is_away(peer) && peer->group->version > 1 &&
	       peer->announce.version != peer->group->version && peer->transport->takes_broadcast_interest(peer);
}

/*
 * One broadcast replaces a message to each host. It is not in order with those, so it carries no status, which has no version.
 * A host without a status counts as complete, so an incomplete bridge must tell each host. So must one whose list has grown long,
 * once, to learn who takes changes.
 */
static void broadcast_interest(struct topic_core *core)
{
	struct topic_route route = {0};
	unsigned int count = 0;
	bool is_change = true;

	WEFT_LIST_FOR_EACH(at, &core->peers) {
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS && !topic_is_away(TOPIC_PEER(at)))
			is_change &= takes_changes(TOPIC_PEER(at));
		if (awaits_broadcast(TOPIC_PEER(at)) && count++ == 0)
			route.peer = TOPIC_PEER(at);
	}
	if (count < BROADCAST_HOSTS_MIN || core->is_incomplete ||
	    (!is_change && route.peer->group->list_bytes > SHORT_LIST_BYTES))
		return;
	if (route.peer->transport->broadcast(&route, core->frame,
					     is_change ? changes_frame(core, route.peer)
						       : list_frame(core, route.peer, 0)) < 0)
		return;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (awaits_broadcast(TOPIC_PEER(at)))
			TOPIC_PEER(at)->announce.version = route.peer->group->version;
}

/* False: the transport took nothing. */
static bool announce(struct topic_core *core, struct topic_peer *peer, const struct hosts_status *hosts)
{
	const struct topic_group *group = peer->group;
	/* Hosts assume no interest, which keeps a cluster without subscribers silent. */
	bool is_implied = peer->zone == TOPIC_ZONE_HOSTS && group->version == 1;
	bool is_asked = peer->announce.due & (TOPIC_DUE_QUERY | TOPIC_DUE_REPLY);
	bool is_due = is_asked || (peer->announce.version != group->version && !is_implied);
	bool is_change = !is_asked && takes_changes(peer) && !needs_own_list(core, peer);

	/* The session's first frame shows whether it is old. It may wait for ours in the same way. */
	if (needs_own_list(core, peer) && !peer->status.flags && !peer->interest.version)
		return send_status(core, peer, hosts, !peer->announce.flags);
	if (!send_status(core, peer, hosts,
			 peer->announce.due & (TOPIC_DUE_STATUS | TOPIC_DUE_PROBE) || (is_due && !is_change)))
		return false;
	if (!is_due)
		return true;
	if (peer->transport->send_control(peer, core->frame,
					  is_change ? changes_frame(core, peer)
						    : list_frame(core, peer, peer->announce.due)) < 0)
		return false;
	peer->announce.version = group->version;
	peer->announce.due &= ~(unsigned int)(TOPIC_DUE_QUERY | TOPIC_DUE_REPLY);
	return true;
}

void weft__topic_interest_poll(struct topic_core *core)
{
	bool is_done = true;

	WEFT_LIST_FOR_EACH(at, &core->groups)
		commit(core, GROUP(at));
	if (core->is_interest_due && !core->data_worker) {
		struct hosts_status hosts = {.digest = core->session_id};

		if (core->is_bridge) {
			hosts.digest = weft__topic_interested_hosts(core, &hosts.are_complete);
			broadcast_interest(core);
		}
		WEFT_LIST_FOR_EACH(at, &core->peers)
			if (!topic_is_away(TOPIC_PEER(at)) || topic_is_silent(TOPIC_PEER(at)))
				is_done &= announce(core, TOPIC_PEER(at), &hosts);
		core->is_interest_blocked = !is_done;
	}
	WEFT_LIST_FOR_EACH(at, &core->groups)
		forget_changes(GROUP(at));
	if (core->is_interest_stale && core->is_bridge && !core->data_worker)
		weft__topic_barrier_on_announce(core);
	core->is_interest_stale = core->is_interest_due = false;
	if (!is_done)
		core->deadline_ns = topic_min(core->deadline_ns, core->now_ns + TOPIC_HEARTBEAT_NS);
}
