/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moving blobs between hosts. Callbacks only record what has happened and call weft__transfer_wake. Each part then acts in its
 * step function, from one work item, so no part is entered from inside itself. All runs on the mesh's worker, but for the data
 * workers' share of stream.c and receive.c.
 */
#ifndef WEFT_CACHE_TRANSFER_TRANSFER_H
#define WEFT_CACHE_TRANSFER_TRANSFER_H

#include "transfer/message.h"

#include <weft/cache_cluster.h>
#include <weft/receive.h>

#define TRANSFER_MS UINT64_C(1000000)
#define TRANSFER_FETCHES_MAX 256
#define TRANSFER_BULK_FETCHES_MAX 224 /* the rest is reserved for the gets of light clients */
#define TRANSFER_RECENT_QUERIES 256

enum weft__transfer_channel {
	TRANSFER_CONTROL, /* requests and replies, which overtake chunks */
	TRANSFER_DATA,    /* manifests and chunks, tagged like their requests */
	TRANSFER_CHANNELS,
};

#define REMOVAL_PASSES_MAX 8
#define REMOVAL_REQUESTS_MAX 256

/* Another host's request to remove a blob. It dates the removal's records, which can arrive later. */
struct removal_request {
	uint64_t origin, tag, received_ns;
};

struct weft_cache_cluster {
	struct weft_worker *worker;
	char worker_name[WEFT_NAME_MAX + 1];
	struct weft_node *rdma_node; /* NULL unless the node listens on verbs */
	struct weft_node *send_node; /* NULL unless chunks are sent from regions */
	struct weft_mesh *mesh;
	struct weft_cache_holder *holder; /* may be NULL */
	struct weft_channel *channels[TRANSFER_CHANNELS];
	struct weft_worker *data_workers[WEFT_CACHE_DATA_WORKERS_MAX]; /* or only the mesh's worker */
	unsigned int data_worker_count;
	uint64_t self, unique;
	uint64_t malformed;
	struct weft_work_item step;
	struct weft_timer tick; /* runs only while one of the lists below has entries */

	struct weft_list peers, searches, fetches, broadcasts;
	struct weft_list absences, retrievals, pushes, pins, groups;
	struct weft_list features, censuses, removals;
	struct cache_audit *audit;        /* NULL without names to check */
	struct cache_repair *repair;      /* NULL without damaged blobs */
	struct arrival_table *arrivals;   /* pieces that are requested or being received */
	struct weft_list queued, sending; /* other members' requests */
	struct weft_list backlog;         /* messages that the overlay has no room for yet */
	unsigned int search_count, fetch_count, queued_count, sending_count, backlog_count;

	uint64_t recent_queries[TRANSFER_RECENT_QUERIES];
	unsigned int query_count;

	bool knows_pins;
	bool repairs_lost_pin;          /* the current or last repair */
	bool has_unreachable_blobs;     /* on disk, while there is no holder */
	bool is_loading;                /* the holder was, at the last step */
	struct removal_record *records; /* NULL until they are known */
	size_t record_count;
	struct removal_request removal_requests[REMOVAL_REQUESTS_MAX]; /* a ring of the latest */
	size_t removal_request_count;
	weft_cache_removal_fn *write_removal; /* may be NULL */
	weft_cache_check_fn *check_removals;  /* may be NULL */
	void *removals_user;
	struct weft_timer records_timer, check_timer, hand_back_timer;

	bool is_draining;                  /* it refuses pushes */
	struct cache_hand_over *hand_over; /* NULL until that starts */
};

/* ---- cluster.c ---- */

enum weft__member_kind {
	MEMBERS_RUNNING,
	MEMBERS_NEIGHBOURS, /* that are running */
	MEMBERS_NOT_GONE,   /* running, or absent within their grace period */
	MEMBERS_ROSTER,     /* all that belong to the cluster, whatever their state */
};

struct weft__member_list {
	uint64_t *ids; /* for free() */
	size_t count;
	size_t running_count; /* of the whole cluster, with this member */
};

static inline bool weft__transfer_is_running(const struct weft_overlay_member *member)
{
	return member->state == WEFT_OVERLAY_ALIVE || member->state == WEFT_OVERLAY_SUSPECT;
}

/* Only verbs needs blobs to be registered. Data workers prefer it, wherever it is in a member's addresses. */
static inline bool transfer_is_rdma(const char *addresses)
{
	return strncmp(addresses, "verbs:", strlen("verbs:")) == 0 || strstr(addresses, "+verbs:");
}

/* Borrows a member's addresses. */
static inline struct weft_sender_opts transfer_sender_opts(const char *addresses, weft_sender_event_fn *on_event,
							   void *user)
{
	return (struct weft_sender_opts){.size = sizeof(struct weft_sender_opts),
					 .on_event = on_event,
					 .user = user,
					 .peer_id = *addresses ? WEFT_ANY_PEER_ID : 0,
					 .addresses = *addresses ? addresses : NULL};
}

/* Those that peers reach as "data0" and so on. */
static inline unsigned int transfer_named_workers(const struct weft_cache_cluster *cluster)
{
	return cluster->data_workers[0] == cluster->worker ? 0 : cluster->data_worker_count;
}

void weft__transfer_wake(struct weft_cache_cluster *cluster);
/* Runs fn on a data worker, after the work that was posted to it, and waits for that. */
void weft__transfer_call(const struct weft_cache_cluster *cluster, struct weft_worker *worker, int (*fn)(void *),
			 void *argument);
/* A tag that no member has used. */
uint64_t weft__transfer_unique(struct weft_cache_cluster *cluster);
/* The other members of that kind, but for `except`. False without memory. */
bool weft__transfer_members(const struct weft_cache_cluster *cluster, enum weft__member_kind kind, uint64_t except,
			    struct weft__member_list *out);
/* Of the roster, with this member. */
size_t weft__transfer_host_count(const struct weft_cache_cluster *cluster);
/* WEFT_OVERLAY_LEFT for an unknown member. */
enum weft_overlay_state weft__transfer_state(const struct weft_cache_cluster *cluster, uint64_t member);
/* Returns name, which is "?" for an unknown member. */
char *weft__transfer_name(const struct weft_cache_cluster *cluster, uint64_t member, char name[WEFT_NAME_MAX + 1]);

/* ---- dispatch.c ---- */

weft_overlay_message_fn weft__dispatch_overlay;
void weft__dispatch_control(struct weft_rx *rx, void *cluster);
/* Whether the sender may speak for any user. Another user's process on this host may connect, but may not do that. */
bool weft__transfer_trusts(const struct weft_rx *rx);

/* Takes a message that has come through the overlay. */
typedef void transfer_handler_fn(struct weft_cache_cluster *cluster, uint64_t from,
				 const struct weft__transfer_message *message);

/* ---- features.c ---- */

enum weft__features { FEATURES_UNKNOWN, FEATURES_NONE, FEATURES_ALL_TYPES };

enum weft__features weft__features_of(const struct weft_cache_cluster *cluster, uint64_t member);
transfer_handler_fn weft__features_learn;
/* They are known once the member has answered. */
void weft__features_ask(struct weft_cache_cluster *cluster, uint64_t member);
void weft__features_count_older(void *cluster, uint64_t *older_count, uint64_t *unknown_count);
/* Its next process may have another version. */
void weft__features_forget(struct weft_cache_cluster *cluster, uint64_t member);
void weft__features_close(struct weft_cache_cluster *cluster);

/* ---- backlog.c ---- */

/* Through the overlay, now or when the window has room. False: the member is unreachable, or the backlog is full. */
bool weft__transfer_send(struct weft_cache_cluster *cluster, uint64_t member,
			 const struct weft__transfer_message *message);
void weft__backlog_flush(struct weft_cache_cluster *cluster);
bool weft__backlog_has(const struct weft_cache_cluster *cluster, uint64_t member, uint64_t tag);
void weft__backlog_cancel(struct weft_cache_cluster *cluster, uint64_t tag);
void weft__backlog_close(struct weft_cache_cluster *cluster);

/* ---- absence.c ---- */

enum weft__absence {
	ABSENCE_NONE,        /* it is alive, or its grace period has ended */
	ABSENCE_UNREACHABLE, /* suspect or dead: it may still have its blobs */
	ABSENCE_STOPPED,     /* it has left, perhaps to restart */
	ABSENCE_RESTARTED,   /* it is back, but may still be recovering blobs */
};

/* Members' names for a message. Starts zeroed. */
struct weft__name_list {
	char text[384];
	size_t count;
};

void weft__absence_update(struct weft_cache_cluster *cluster, const struct weft_overlay_member *member);
enum weft__absence weft__absence_of(const struct weft_cache_cluster *cluster, uint64_t member);
/* Lists the hosts of the roster that are in that state. */
void weft__absence_list(const struct weft_cache_cluster *cluster, enum weft_mesh_host_state state,
			struct weft__name_list *list);
void weft__absence_close(struct weft_cache_cluster *cluster);
/* Appends "NAME (NOTE)". A NULL note stands for the member's absence, if any. */
void weft__name_list_add(struct weft__name_list *list, const struct weft_cache_cluster *cluster, uint64_t member,
			 const char *note);

/* ---- peers.c ---- */

/* A stripe pairs a data worker with one of a peer's: each is the stripe's number modulo the count on its side. */
static inline unsigned int transfer_stripe_count(const struct weft_cache_cluster *cluster, unsigned int peer_workers)
{
	return peer_workers > cluster->data_worker_count ? peer_workers : cluster->data_worker_count;
}

/*
 * The stream of the next stripe in turn that is not in full_stripes, a bit for each; sets *stripe. NULL if there is none, or the
 * link has failed; then weft__peers_lost follows.
 */
struct transfer_stream *weft__peers_stream(struct weft_cache_cluster *cluster, uint64_t member,
					   unsigned int peer_workers, uint64_t full_stripes, unsigned int *stripe);
/* False: try again in a later step. */
bool weft__peers_send(struct weft_cache_cluster *cluster, uint64_t member,
		      const struct weft__transfer_message *message);
/* That member takes requests through the overlay: they go there until a direct link works again. */
void weft__peers_use_relay(struct weft_cache_cluster *cluster, uint64_t member);
bool weft__peers_is_relayed(const struct weft_cache_cluster *cluster, uint64_t member);
/* The member's process is dead or replaced. The next step ends its data links, and with them the loans that it has not read. */
void weft__peers_abort(struct weft_cache_cluster *cluster, uint64_t member);
void weft__peers_lost(struct weft_cache_cluster *cluster, uint64_t member, int why);
void weft__peers_step(struct weft_cache_cluster *cluster);
void weft__peers_close(struct weft_cache_cluster *cluster);

/* ---- relay.c ---- */

/* Asks whether the member takes requests through the overlay. If so, weft__peers_use_relay follows. */
void weft__relay_probe(struct weft_cache_cluster *cluster, uint64_t member);
transfer_handler_fn weft__relay_on_query, weft__relay_on_ready;
/* Sends a piece from *sent_bytes on, and advances that. Errors as weft_mesh_send. */
int weft__relay_send(struct weft_cache_cluster *cluster, uint64_t member, uint64_t tag, const struct iovec *iov,
		     unsigned int iov_count, size_t *sent_bytes);

/* ---- search.c ---- */

/* Takes a query with its id, uid and members set. Returns its tag, or 0 if there is no room for it. */
uint64_t weft__search_start(struct weft_cache_cluster *cluster, struct weft__transfer_message *query);
void weft__search_on_query(struct weft_cache_cluster *cluster, uint64_t from,
			   const struct weft__transfer_message *query);
void weft__search_on_answer(struct weft_cache_cluster *cluster, uint64_t from,
			    const struct weft__transfer_message *answer);
void weft__search_member_lost(struct weft_cache_cluster *cluster, uint64_t member);
void weft__search_step(struct weft_cache_cluster *cluster);
void weft__search_close(struct weft_cache_cluster *cluster);

/* ---- serve.c ---- */

void weft__serve_on_request(struct weft_cache_cluster *cluster, const struct weft__transfer_message *request,
			    bool is_trusted, bool is_relayed);
/* Whether a piece of that blob is queued or being sent. */
bool weft__serve_has_request(const struct weft_cache_cluster *cluster, const struct weft_blob_id *id);
void weft__serve_requester_lost(struct weft_cache_cluster *cluster, uint64_t member);
void weft__serve_step(struct weft_cache_cluster *cluster);
/* After the channels are closed on all workers. */
void weft__serve_close(struct weft_cache_cluster *cluster);

/* ---- sharing.c ---- */

/* Adds the requester to those who get the blob now. Writes whom it should ask, nearest first, and returns their number. */
unsigned int weft__sharing_join(struct weft_cache_cluster *cluster, const struct weft__transfer_message *request,
				uint64_t *ancestors);
/* The blob is still being transferred. */
void weft__sharing_keep(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, bool is_ending);
void weft__sharing_step(struct weft_cache_cluster *cluster);
void weft__sharing_close(struct weft_cache_cluster *cluster);

/* ---- retrieval.c ---- */

void weft__cache_get_start(void *cluster, struct cache_remote_request *request);
void weft__cache_get_cancel(struct cache_remote_request *request);

/* ---- push.c ---- */

void weft__push_receive(struct weft_cache_cluster *cluster, uint64_t origin, const struct weft__transfer_message *push);

/* ---- removal.c ---- */

void weft__removal_start(void *cluster, struct cache_remote_request *request);
void weft__removal_cancel(struct cache_remote_request *request);
transfer_handler_fn weft__removal_receive, weft__removal_on_report;
void weft__removal_close(struct weft_cache_cluster *cluster);

/* ---- records.c ---- */

/* Starts to store a record, if that is possible. */
void weft__records_add(const struct weft_cache_cluster *cluster, const struct weft_cache_removal *removal);
bool weft__records_has(const struct weft_cache_cluster *cluster, const struct weft_cache_removal *removal);
/* Whether this member has applied its record with that serial. */
bool weft__records_is_applied(const struct weft_cache_cluster *cluster, uint64_t serial);
/* Whether that host has yet to remove the blob, so that nobody may take it from there. */
bool weft__records_ban(const struct weft_cache_cluster *cluster, uint64_t host, const struct weft_blob_id *id);
/* Adds those hosts to a query's members. */
void weft__records_exclude(const struct weft_cache_cluster *cluster, struct weft__transfer_message *query);
/* A member may have returned. */
void weft__records_wake(struct weft_cache_cluster *cluster);
/* Its argument is the cluster. */
void weft__records_schedule_check(void *user);
weft_timer_fn weft__records_on_timer, weft__records_on_check_timer;
transfer_handler_fn weft__records_on_report, weft__records_on_age_query, weft__records_on_age;

/* ---- broadcast.c ---- */

void weft__cache_broadcast_start(void *cluster, struct cache_remote_request *request);
void weft__cache_broadcast_cancel(struct cache_remote_request *request);
void weft__cache_broadcast_on_report(struct weft_cache_cluster *cluster, uint64_t from,
				     const struct weft__transfer_message *report);
void weft__cache_broadcast_member_restarted(struct weft_cache_cluster *cluster, uint64_t member);
void weft__cache_broadcast_step(struct weft_cache_cluster *cluster);
void weft__cache_broadcast_close(struct weft_cache_cluster *cluster);

/* ---- pins.c ---- */

/* What problems call it. */
void weft__pins_subject(const struct weft_cache_cluster_pin *pin, char subject[WEFT_CACHE_NAME_MAX + 1]);
void weft__pins_on_query(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *query);
void weft__pins_on_answer(struct weft_cache_cluster *cluster, uint64_t from,
			  const struct weft__transfer_message *answer);
/* This host's copies have changed, so each pin starts a new round. */
void weft__pins_wake(struct weft_cache_cluster *cluster);
void weft__pins_close(struct weft_cache_cluster *cluster);

/* ---- release.c ---- */

/* The pins have changed, or the holder has restored its keeps. */
void weft__release_review(struct weft_cache_cluster *cluster);

/* ---- census.c ---- */

void weft__census_request(void *cluster, struct cache_remote_request *request);
transfer_handler_fn weft__census_on_answer;
void weft__census_step(struct weft_cache_cluster *cluster);
/* After the pins are closed. */
void weft__census_close(struct weft_cache_cluster *cluster);

/* ---- hand_back.c ---- */

/* A member may have returned, or left a pin here. */
void weft__hand_back_wake(struct weft_cache_cluster *cluster);
weft_timer_fn weft__hand_back_on_timer;
transfer_handler_fn weft__hand_back_on_report;

/* ---- repair.c ---- */

void weft__repair_step(struct weft_cache_cluster *cluster);
void weft__repair_close(struct weft_cache_cluster *cluster);

/* ---- audit.c ---- */

/* Takes the pins that have 0 copies. -WEFT_ENOMEM. */
int weft__audit_set(struct weft_cache_cluster *cluster, const struct weft_cache_cluster_pin *pins, size_t count);
void weft__audit_searched(struct weft_cache_cluster *cluster, uint64_t tag, bool is_found, uint32_t reached);
void weft__audit_close(struct weft_cache_cluster *cluster);

/* ---- hand_over.c ---- */

/* A search has found that holder, or has ended if it is 0. */
void weft__hand_over_searched(struct weft_cache_cluster *cluster, uint64_t tag, uint64_t holder);
/* Verifying a file that has been requested is progress. */
void weft__hand_over_extend(struct weft_cache_cluster *cluster);
/* A request for a further piece is progress. */
void weft__hand_over_on_request(struct weft_cache_cluster *cluster, const struct weft__transfer_message *request);
void weft__hand_over_on_report(struct weft_cache_cluster *cluster, uint64_t from,
			       const struct weft__transfer_message *report);
void weft__hand_over_close(struct weft_cache_cluster *cluster);

#endif
