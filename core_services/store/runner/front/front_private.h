/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of the front. A guest is a connection of a process. Callbacks only take note and stir it; it is served, and
 * dismissed, in the front's turn.
 */
#ifndef WEFT_RUNNER_FRONT_PRIVATE_H
#define WEFT_RUNNER_FRONT_PRIVATE_H

#include "config/prefixes.h"
#include "runner/front.h"
#include "runner/front/probes.h"
#include "state/command.h"
#include "state/filtered.h"
#include "wire/client.pb-c.h"
#include "wire/door.h"
#include "wire/frame.h"

#include <weft/request.h>

#define FRONT_MS UINT64_C(1000000)

/* Where a guest's stream of changes stands. It is a place in the history, so one who lags costs no memory. */
struct feed {
	struct prefixes prefixes;
	struct weft_list interests;
	bool behind;     /* else nothing between its cursor and the front's is for it */
	uint64_t cursor; /* the number of the next change to look at */
	uint64_t open;   /* the revision of which changes were sent and no FRAME_PROGRESS yet, or 0 */
	uint64_t told;   /* by the last FRAME_PROGRESS */
};

enum guest_phase {
	GUEST_WELCOMED,
	GUEST_SERVED,  /* its sender has come, from the user that was at the door */
	GUEST_LEAVING, /* is dismissed in the next turn */
	GUEST_GONE,    /* is freed with its last ticket */
};

struct tickets {
	unsigned int count;
	size_t len_bytes;
};

/* What the processes of one user may read. */
struct user_view {
	struct weft_list link;
	struct front *front;
	struct filtered *filtered;
	uint32_t uid;
	unsigned int references;
};

struct guest {
	struct front *front;
	struct weft_list link, in_stirred;
	enum guest_phase phase;
	bool ended;        /* for good: its session ends with it */
	bool is_held;      /* see Claim */
	bool is_lingering; /* it has died, but its session is still held */
	struct ucred who;
	struct user_view *view; /* NULL: it may read everything */
	uint64_t incarnation;   /* of its node */
	bool checks_rules;      /* it has sent FRAME_AUTHORIZE, which version 0.1.0 lacks */
	bool wants_credentials;
	uint64_t credentials_hash; /* of those that it was last sent */
	struct weft_fd_watch door;
	struct weft_channel *channel;
	struct weft_call *kept[CHUNKS_OUT_MAX]; /* requests, for the replies that they allow */
	unsigned int kept_count;
	struct frames inbox, outbox;

	struct tickets tickets;
	unsigned int admin_calls; /* among them */

	bool claiming;
	uint64_t session, attachment;
	struct prefix_entry by_nonce;
	struct feed feed;
};

/* Something that the replica does for a guest. */
struct front_ticket {
	struct front_ticket *next_free;
	struct guest *guest;
	uint64_t number;
	uint32_t len_bytes;
	bool is_admin;
};

/* A round through all sessions, a few at a time. */
struct sweep {
	uint64_t after;
	struct weft_list orphans; /* in the order in which the round will meet them */
};

struct backup {
	struct guest *guest; /* NULL: none is in progress */
	struct state *state;
	uint64_t next_block, asked_ns;
};

struct front {
	struct replica *replica;
	struct weft_node *node;
	struct weft_worker *worker;
	const struct weft_member_opts *opts;
	struct weft_poller poller;
	struct weft_timer tick, memory_wait, lease_alarm;
	struct scratch scratch;

	struct doors doors;
	struct weft_fd_watch door; /* fd is -1 while it is shut */
	struct weft__local_name socket_name;
	uint64_t file_check_ns; /* with a runtime directory */
	uint64_t complained_ns;
	bool has_credentials;
	uint64_t credentials_due_ns;

	struct weft_list guests, stirred, user_views;
	uint64_t valid_until_ns; /* of all views */
	unsigned int guest_count;
	struct tickets tickets; /* of all guests */
	struct front_ticket *free_tickets;
	uint64_t group; /* as the guests were told */

	struct weft_list worker_interests; /* those in the workers of a queue */
	struct prefixes interests;         /* of all guests */
	size_t interest_count;
	uint64_t cursor; /* the number of the first change that has not been matched against them */
	bool unmatched;  /* there may be one */

	struct prefixes nonces; /* that guests have claimed */
	uint64_t sessions_generation;
	struct sweep sweep;
	struct probes probes;
	struct backup backup;
	uint64_t leads_since_ns; /* 0: it does not */
};

static inline struct state *front_state(const struct front *front)
{
	return weft__replica_state(front->replica);
}

static inline const struct store *front_store(const struct front *front)
{
	return weft__state_store(front_state(front));
}

static inline void guest_stir(struct guest *guest)
{
	if (weft_list_empty(&guest->in_stirred) && guest->phase != GUEST_GONE)
		weft_list_push_back(&guest->front->stirred, &guest->in_stirred);
}

/* A frame without a body. status is 0 or negative. */
static inline void guest_say(struct guest *guest, enum frame_kind kind, int status, uint64_t number)
{
	weft__frames_put(&guest->outbox, (struct frame){(uint16_t)kind, (uint16_t)-status, 0, number}, "");
	guest_stir(guest);
}

/* front.c */
/* A command of the member's own. As weft__replica_propose. */
int weft__front_propose(struct front *front, const Pb__Command *command, replica_done_fn *done, void *user);
/* Logs why a process is not served; at most once a second, since processes try again. */
void weft__front_complain(struct front *front, const struct ucred *who, const char *why);

/* A frame with the last error as its body. */
static inline void guest_deny(struct guest *guest, enum frame_kind kind, uint64_t number)
{
	const char *why = weft_last_error();

	weft__frames_put(&guest->outbox, (struct frame){(uint16_t)kind, WEFT_EACCES, (uint32_t)strlen(why), number},
			 why);
	guest_stir(guest);
}

/* access.c. The first four return 0 or -WEFT_EACCES. */
int weft__guest_authorize_read(const struct guest *guest, enum frame_kind kind, struct key prefix);
int weft__guest_authorize_command(const struct guest *guest, const Pb__Command *command);
int weft__guest_authorize_admin(const struct guest *guest, const uint8_t *body, size_t len_bytes);
int weft__guest_authorize_backup(const struct guest *guest);
/* Whether it may submit tasks to the queue with that namespace. */
bool weft__guest_may_submit(const struct guest *guest, const char *ns);
bool weft__frame_has_grant(unsigned int kind);
/* For a kind of frame that names nothing. A denial is not logged. */
bool weft__guest_may(const struct guest *guest, enum frame_kind kind);
/* Handles FRAME_AUTHORIZE. */
int weft__guest_query_rules(struct guest *guest, const struct frame *frame, const uint8_t *body);
bool weft__guest_sees(const struct guest *guest, struct key key);
/* Takes and drops a reference; *view may be NULL. */
int weft__user_view_get(struct front *front, uint32_t uid, struct user_view **out);
void weft__user_view_put(struct user_view **view);
void weft__user_views_update(struct front *front);
void weft__user_views_vouch(struct front *front);

/* backup.c */
int weft__guest_backup(struct guest *guest, const struct frame *frame, const uint8_t *body);
/* Harmless if the guest has none in progress. */
void weft__backup_end(struct guest *guest);
/* Cancels one that has stalled, since the member can take no snapshot meanwhile. */
void weft__backup_check(struct front *front, uint64_t now_ns);

/* credentials.c */
void weft__credentials_open(struct front *front);
int weft__guest_want_credentials(struct guest *guest);
/* Passes on credentials that have rotated. */
void weft__credentials_check(struct front *front);

/* door.c */
int weft__front_door_open(struct front *front);
/* Listens again, if it had to pause. */
void weft__front_door_resume(struct front *front);
void weft__front_door_shut(struct front *front);
/* Listens anew if the socket file has been removed. */
void weft__front_restore_socket(struct front *front, uint64_t now_ns);

/* guest.c */
/* Takes fd if it succeeds. */
int weft__guest_open(struct front *front, int fd, const struct ucred *who, struct guest **out);
/* A bounded piece of what there is to do for it; stirs it if there is more. May dismiss it. */
void weft__guest_serve(struct guest *guest);
/* Not inside a callback of its channel. */
void weft__guest_dismiss(struct guest *guest);
/* If it is gone, and has no ticket. */
void weft__guest_free_if_done(struct guest *guest);

/* tickets.c */
/* NULL: it has its share of them, or there is no memory. */
struct front_ticket *weft__ticket_take(struct guest *guest, const struct frame *frame);
/* May free a guest that is gone. */
void weft__ticket_end(struct front_ticket *ticket);

/* requests.c. This, and all that handle a frame, return 0, or -WEFT_EPROTO for one that no client sends. */
int weft__guest_handle(struct guest *guest, const struct frame *frame, const uint8_t *body);

/* leases.c */
/* Whether a user who is subject to the rules may have another lease, beside `pending` that are not applied yet. -WEFT_EQUOTA. */
int weft__front_check_lease_limit(const struct front *front, uint32_t uid, unsigned int pending);
int weft__guest_list_leases(struct guest *guest, const struct frame *frame, const uint8_t *body);

/* pages.c */
int weft__guest_scan(struct guest *guest, const struct frame *frame, const uint8_t *body);
/* Points into the store. */
Pb__Change weft__front_describe(const struct change *change);

/* feed.c */
int weft__feed_watch(struct guest *guest, struct key prefix, uint64_t from_revision);
int weft__feed_unwatch(struct guest *guest, struct key prefix);
/* Sends some changes to one that is behind. */
void weft__feed_run(struct guest *guest);
void weft__feed_end(struct guest *guest);
/* Finds out whom some of the new changes put behind. */
void weft__feeds_match(struct front *front);
/* Tells the others how far they have missed nothing, so that they need no older history from their next member. */
void weft__feeds_reassure(struct front *front);

/* sessions.c */
int weft__guest_claim(struct guest *guest, const struct frame *frame, const uint8_t *body);
/* Of one that is dismissed. */
void weft__guest_unclaim(struct guest *guest);
/* Tells guests whose sessions have ended. */
void weft__front_check_sessions(struct front *front);
/* As weft__front_propose. If nothing comes of it, the sweep finds the session. */
int weft__front_close_session(struct front *front, uint64_t session, uint64_t attachment, replica_done_fn *done,
			      void *user);

/* rival.c: before a guest's registration is proposed. Nobody has checked the name. */
void weft__guest_close_dead_rival(struct guest *guest, const char *name);

/* expiry.c */
void weft__front_sweep(struct front *front, uint64_t now_ns);
void weft__front_sweep_reset(struct front *front);
void weft__front_set_lease_alarm(struct front *front);
weft_timer_fn weft__front_expire_leases;

#endif
