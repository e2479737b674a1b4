/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A peer of the topic protocol, in parts. Any file may read a part, but only the file named above it writes it, directly or
 * through the functions here. The lint rule topic_owners checks that.
 */
#ifndef WEFT_TOPIC_PEER_H
#define WEFT_TOPIC_PEER_H

#include "topic/types.h"

enum topic_contact {
	TOPIC_CONNECTED,
	TOPIC_SILENT,      /* its socket is open, but it does not answer */
	TOPIC_AWAY,        /* it is unreachable */
	TOPIC_SILENT_GONE, /* the same two after the grace time */
	TOPIC_GONE,
};

/* After a restart, a weftd has to find its subscribers again. */
enum topic_recovery {
	TOPIC_RECOVERED,
	TOPIC_RECOVERING,
	TOPIC_OVERDUE, /* it is connected, and still recovering after the grace time */
};

/* state.c */
struct topic_peer_state {
	enum topic_contact contact;
	enum topic_recovery recovery;
};

/* peer.c */
struct topic_peer_liveness {
	uint64_t grace_ns, deadline_ns, heartbeat_ns;
	uint64_t lost_ns;               /* when it was last connected */
	uint64_t expired_ns;            /* when a host that is gone left the member table; 0: it has not */
	unsigned int missed_heartbeats; /* since its last frame */
	unsigned int resyncs;   /* not 0: its link has lost frames, so offers are repeated as they are to hosts */
	uint64_t search_end_ns; /* of a host: topic_search_ns after its last restart */
	bool is_extended;       /* deadline_ns has been put off for such a search */
};

/* peer.c: what its last status has said. */
struct topic_peer_status {
	unsigned int flags; /* TOPIC_STATUS_...; 0: it has sent none, as version 0.1 never does */
	uint64_t version;   /* of the interest that it describes */
	uint64_t digest,
		recovered_digest;     /* a session's id, or weft__topic_interested_hosts: now, and before a restart */
	uint64_t digest_changed_ns;   /* of recovered_digest; 0: it is the first */
	uint64_t startup_deadline_ns; /* until when publishers should wait for a bridge that is starting */
	uint64_t unused_topics;       /* the complement of a session's filter (sync.h); 0 if it sends none */
	struct topic_id_set hosts;    /* of a bridge: those of the digest */
	bool has_filter;              /* as a session after version 0.4.0 does */
	bool had_rules;               /* before its last restart */
};

/* interest.c */
struct topic_peer_interest {
	size_t pattern_bytes;  /* as a list, without inherited ones */
	uint64_t version;      /* 0: none yet */
	uint64_t hosts_digest; /* from its last reply; see weft__topic_hosts_digest */
};

/* What has to be sent to a peer. */
enum topic_due {
	TOPIC_DUE_QUERY = 1, /* a request for its interest */
	TOPIC_DUE_REPLY = 2, /* our interest, which it has asked for */
	TOPIC_DUE_STATUS = 4,
	TOPIC_DUE_PROBE = 8, /* a request for its status */
};

/* announce.c: what it has been told. */
struct topic_peer_announce {
	uint64_t version, digest;
	uint64_t wildcard_after; /* the version that weft__topic_announce_wildcard has followed; 0: none */
	unsigned int flags;      /* of the last status; 0: none was sent */
	unsigned int due;        /* of enum topic_due */
};

/* transmit.c: sums over its readers, and the closes that wait for room in its link. */
struct topic_peer_window {
	size_t unacked_bytes;
	uint32_t lent_blocks; /* of a host */
	uint32_t close_count, close_capacity;
	struct topic_close {
		uint64_t id;
		uint8_t data_worker;
	} * closes;
};

/* loss.c: the notice that it is to get. */
struct topic_peer_loss {
	struct topic_notice notice;
	bool is_due; /* it is sent until it is acknowledged. A notice that is not due waits for the peer's first interest */
	bool lacks_bridge; /* it is a session that came while ours had lost its bridge */
	bool is_probed;    /* the host has just acknowledged a probe */
	unsigned int attempts;
	uint64_t number, retry_ns;
	uint64_t received; /* identifies its own last notice, which it may repeat */
	/* The filter of the topics that it has published, or at a session, of those that it has been told of. */
	uint64_t published;

	uint64_t outage_ns; /* of a session's bridge: its first suspension since it was last ready */

	/* Of a host. */
	enum { TOPIC_INTEREST_CURRENT, TOPIC_INTEREST_OUTDATED, TOPIC_INTEREST_UNKNOWN } interest_state;
	uint64_t added_ns;
	uint64_t suspended_ns; /* when it last became unreachable */
	uint64_t current_ns;   /* when its interest was last known to be current */
	uint64_t new_patterns; /* the filter of those that it has announced since */
	/* late_interest.c: until when its new patterns may belong to subscriptions that are older than added_ns, and their filter. */
	uint64_t first_interest_end_ns, first_patterns;

	/* A session reports closed publishers to its bridge, one report at a time. */
	uint64_t closed; /* the filter of the next report */
	/* The closed topics that may have had unknown subscribers: for the next report, and in the unacknowledged ones. */
	uint64_t unmatched, reported_unmatched;
	bool is_report_unacked;
	uint64_t report_ack_ns; /* when the bridge acknowledges the last one; 0: it has */
};

/* stall.c: about the bridge's last stall, and the earlier ones after which the host has not been heard. */
struct topic_peer_stall {
	uint64_t began_ns;           /* 0: there is none */
	uint64_t since_ns;           /* subscriptions older than this were known */
	uint64_t patterns, notified; /* the filters of the host's new patterns, and of the notices for them */
	uint64_t pattern_ns;         /* when the last of those patterns arrived */
	bool has_ended;              /* the session ended during the stall */
};

/* outage.c: the last time that the host was unreachable. */
struct topic_peer_outage {
	uint64_t began_ns, ended_ns;
	uint64_t patterns;    /* the filter of ours that it may have learned of late */
	uint64_t received_id; /* of the last outage that it has reported */
};

/* barrier.c */
struct topic_peer_barrier {
	uint64_t propagated_version; /* of its interest, as far as a bridge has passed that on */
};

/* Part of the transport's own struct, which zeroes it and sets the fields up to origin. */
struct topic_peer {
	const struct topic_transport *transport;
	enum topic_zone zone;
	const char *member;   /* the name of another host; NULL for a session */
	uint64_t id, boot_id; /* of a host */
	uint64_t location;    /* of a host: a hash of its member's zone, or 0 if that is ours */
	uint32_t uid, pid;    /* of a session */
	/* Read by weft__topic_peer_add: the users that a session meets, 4 bytes each. None: unknown */
	struct weft__decoder allowed_uids;
	/* A bridge is the local weftd, whose end does not end the subscribers behind it. */
	enum { TOPIC_PEER_PLAIN, TOPIC_PEER_BRIDGE } kind;
	/* One that was there before us is owed everything until it has told its interest. */
	enum { TOPIC_CAME_LATER, TOPIC_WAS_FIRST } origin;
	/* A bridge uses the socket for a session whose user may not read all that its pools hold. */
	enum topic_medium { TOPIC_VIA_CHANNEL, TOPIC_VIA_SOCKET } medium;
	struct weft_list link, interests;
	struct topic_group *group;

	struct topic_peer_state state;
	struct topic_peer_liveness liveness;
	struct topic_peer_status status;
	struct topic_peer_interest interest;
	struct topic_peer_announce announce;
	struct topic_peer_window window;
	struct topic_peer_loss loss;
	struct topic_peer_stall stall;
	struct topic_peer_outage outage;
	struct topic_peer_barrier barrier;
};

struct topic_core;
struct topic_reader;

/* Keeps a host that is gone and has left the member table, only to tell its subscribers what they missed if it returns. */
void weft__topic_peer_retain(struct topic_core *core, struct topic_peer *peer);
/* Whether the reader is such a host's, and its stream is not kept for it. */
bool weft__topic_expired_drops(const struct topic_core *core, const struct topic_reader *reader);

/* interest.c: whether one of the peer's patterns matches the topic. */
bool weft__topic_peer_wants(struct topic_core *core, const struct topic_peer *peer, const char *topic);

static inline bool topic_is_bridge(const struct topic_peer *peer)
{
	return peer->kind == TOPIC_PEER_BRIDGE;
}

static inline bool topic_is_expired(const struct topic_peer *peer)
{
	return peer && peer->liveness.expired_ns;
}

static inline bool topic_is_session(const struct topic_peer *peer)
{
	return peer->zone != TOPIC_ZONE_HOSTS && !topic_is_bridge(peer);
}

/* A session of version 0.2.0 or older sends no id, and does not know recordings. */
static inline bool topic_is_old_session(const struct topic_peer *peer)
{
	return topic_is_session(peer) && !peer->status.digest;
}

static inline bool topic_is_undiscovered(const struct topic_peer *peer)
{
	return peer->origin == TOPIC_WAS_FIRST && !peer->interest.version;
}

static inline bool topic_is_away(const struct topic_peer *peer)
{
	return peer->state.contact != TOPIC_CONNECTED;
}

static inline bool topic_is_silent(const struct topic_peer *peer)
{
	return peer->state.contact == TOPIC_SILENT || peer->state.contact == TOPIC_SILENT_GONE;
}

/* Whether its grace time has passed without its return. peer may be NULL. */
static inline bool topic_is_gone(const struct topic_peer *peer)
{
	return peer && peer->state.contact >= TOPIC_SILENT_GONE;
}

/* See weft__topic_interested_hosts. */
static inline bool topic_is_in_digest(const struct topic_peer *peer)
{
	return peer->member && !topic_is_gone(peer) &&
	       (peer->interest.version > 1 || !weft_list_empty(&peer->interests));
}

static inline bool topic_is_recovering(const struct topic_peer *peer)
{
	return peer->state.recovery != TOPIC_RECOVERED;
}

/* Whether it no longer holds publishers up. */
static inline bool topic_is_timed_out(const struct topic_peer *peer)
{
	return topic_is_gone(peer) || peer->state.recovery == TOPIC_OVERDUE;
}

static inline bool topic_says(const struct topic_peer *peer, unsigned int status_flag)
{
	return peer->status.flags & status_flag;
}

/* Whether it has told the interest of all its sessions. A peer without a status counts as complete. */
static inline bool topic_is_complete(const struct topic_peer *peer)
{
	return !peer->status.flags ||
	       (topic_says(peer, TOPIC_STATUS_COMPLETE) && peer->interest.version >= peer->status.version);
}

/* A bridge that has restarted keeps its rules until it sends a status. */
static inline bool topic_has_rules(const struct topic_peer *peer)
{
	return peer->status.flags ? topic_says(peer, TOPIC_STATUS_RULES) : peer->status.had_rules;
}

/* Whether a recovering peer can tell that it has found all subscribers. */
static inline bool topic_can_complete(const struct topic_peer *peer)
{
	return peer->status.flags && (peer->zone == TOPIC_ZONE_HOSTS || peer->status.recovered_digest);
}

/* Whether its peer's last report lacks subscribers that have been counted behind it. */
static inline bool topic_lacks_counted(const struct topic_reader *reader)
{
	return reader->subscribers < reader->counted || reader->sessions.has_missing;
}

/* Whether it has no final count, and its bridge lacks a host, which may have subscribers that the reader has never heard of. */
static inline bool topic_may_lack_host(const struct topic_reader *reader)
{
	const struct topic_peer_status *status = &reader->peer->status;

	return reader->awaited == TOPIC_AWAITED_UNKNOWN && status->hosts.has_missing &&
	       status->digest != status->recovered_digest;
}

/* Whether its bridge stays in recovery although the digest of hosts matches. */
static inline bool topic_delays_recovery(const struct topic_reader *reader)
{
	return reader->needs_count && reader->awaited && (reader->is_blocking || reader->owed) &&
	       topic_lacks_counted(reader);
}

/* Whether its acknowledgements are ignored, and the stream's end is withheld. */
static inline bool topic_is_held(const struct topic_reader *reader)
{
	return reader->awaited && !topic_is_timed_out(reader->peer);
}

/*
 * The status that ends the recovery of a session's bridge can overtake acknowledgements from before it had met the other hosts. So
 * the reader stays held until the bridge has found all subscribers, or has answered an offer with a seek. That must be a seek to
 * recovery_end, since lower ones may be old too. A bridge seeks only if it makes no progress, so later messages wait.
 */
static inline bool topic_awaits_seek(const struct topic_reader *reader)
{
	return reader->awaited && !topic_is_recovering(reader->peer);
}

/* The reader's bytes no longer count against its peer's window. */
static inline void topic_clear_unacked(struct topic_reader *reader)
{
	WEFT_DASSERT(reader->peer->window.unacked_bytes >= reader->unacked_bytes);
	reader->peer->window.unacked_bytes -= reader->unacked_bytes;
	reader->unacked_bytes = 0;
}

#endif
