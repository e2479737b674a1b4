/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of a connection. Calls of the application, and callbacks of the fabric, only take note and stir it. All else,
 * and so each callback to the application, happens in its turn.
 */
#ifndef WEFT_CLIENT_CONTROL_PRIVATE_H
#define WEFT_CLIENT_CONTROL_PRIVATE_H

#include "client/client.h"
#include "client/network.h"
#include "config/prefixes.h"
#include "state/session.h"
#include "wire/door.h"
#include "wire/frame.h"
#include "wire/scratch.h"

#include <pthread.h>
#include <weft/request.h>

#define CLIENT_MS UINT64_C(1000000)
#define CLIENT_ZONE_MAX 32
#define READER_STRIPES 64

/* ---- search.c: finding a member ---- */

struct offer {
	int door_fd, view_fd;
	unsigned int door_index;
	unsigned int rank; /* 0: there is no offer; then one that is shunned, is not current, one that is, the leader */
	uint64_t group;
	bool is_filtered, has_rules;
	char member[WEFT_NAME_MAX + 1], channel[WEFT_NAME_MAX + 1], zone[CLIENT_ZONE_MAX + 1];
	uint64_t grace_ns;
	struct network_offer network;
};

struct search {
	struct weft_fd_watch *knocks; /* one for each door; `ready` is set while it is unanswered */
	unsigned int unanswered;
	struct offer best;
	uint64_t decide_ns; /* when the best is good enough, though others have not answered */
	uint64_t next_ns, pause_ns;
	int refusal;           /* why the last round has found none, or 0 */
	unsigned int failures; /* in a row, to reach a member that has made an offer */
	uint32_t shunned;      /* a bit for the slot of each such door */
	uint64_t shunned_until_ns;
	bool has_hope; /* in that round, not all that answered were of another cluster */
};

/* Knocks if it is time. True: *out, which it gives, is where to go; if there is a line, only what is better. */
bool weft__search_run(struct weft_control *control, uint64_t now_ns, struct offer *out);
/* The member behind that door could not be reached: for a while any other is better. */
void weft__search_shun(struct weft_control *control, unsigned int door_index, int why);
/* Whether a whole round has found members of another cluster, and nothing else. */
bool weft__search_is_hopeless(const struct search *search);
void weft__search_stop(struct weft_control *control);
/* Whether it is the Welcome of a member that is of use; else the connection knows why not. */
bool weft__search_consider(struct weft_control *control, const uint8_t *data, size_t len_bytes, struct offer *out);

/* ---- line.c: the way to one member ---- */

struct member_connection {
	struct weft_control *control; /* NULL: it is closed, and waits for the callbacks of its requests */
	struct weft_fd_watch door;
	struct weft_channel *channel;
	struct weft_sender *sender;
	unsigned int door_index, chunks_out;
	uint64_t opened_ns, grace_ns;
	int broken; /* why, or 0 */
	bool wants_credentials;
	char member[WEFT_NAME_MAX + 1];
};

/* Takes the offer's door if it succeeds. */
int weft__line_open(struct weft_control *control, const struct offer *offer);
void weft__line_flush(struct member_connection *line);
/* for_good: the member ends the session. */
void weft__line_close(struct weft_control *control, bool for_good);

/* ---- views.c: local reads ---- */

struct views {
	_Alignas(WEFT_CACHE_LINE) struct view *_Atomic view;
	_Atomic bool attended;  /* it is the view of the member that the connection has */
	_Atomic uint64_t floor; /* the highest revision that anybody has seen through the connection */
	/* One at which this host is no canary, which saves local reads a lookup. Relaxed: that stays true of the revision. */
	_Atomic uint64_t unstaged_revision;
	struct view *next;       /* of a new member that has yet to reach the floor */
	uint64_t first_revision; /* of the first view, when it came */
	bool has_first, has_unmapper;
	struct view *replaced; /* still to be unmapped */
	pthread_t unmapper;
	struct {
		_Alignas(WEFT_CACHE_LINE) _Atomic unsigned int count;
	} readers[READER_STRIPES];
};

/* Takes the view of a new member, or NULL when there is none now. */
void weft__views_change(struct views *views, struct view *view);
/* Before the application is told of a revision; and with 0 from time to time. */
void weft__views_advance(struct views *views, uint64_t revision);
/* Has a replaced view unmapped. That starts a thread, which would prolong the turn that connects. */
void weft__views_release(struct views *views);
/* The revision that a local read has at least. False: there has been no member yet. */
bool weft__views_revision(struct views *views, uint64_t *out);
/* Whether the member says that it is current, and has not been silent for long. */
bool weft__views_are_fresh(const struct views *views);
void weft__views_close(struct views *views);

/* ---- calls.c: what is sent until it is answered ---- */

struct call_reply {
	struct weft_control *control;
	int status;
	const uint8_t *data;
	size_t len_bytes;
};

typedef void answer_fn(const struct call_reply *answer, const struct client_then *then);

struct client_call {
	struct weft_list link;
	uint64_t number; /* its place in the table, plus a multiple of the table's size that grows with each sending */
	uint64_t sequence; /* of a command that has been sent */
	uint64_t deadline_ns;
	enum frame_kind kind;
	bool is_out, is_repeated;
	char *denial;         /* of a repeated command, which is now sent without its body; or NULL */
	answer_fn *on_answer; /* NULL: it is free */
	struct client_then then;
	uint8_t *body;
	size_t len_bytes, size_bytes;
};

struct calls {
	struct client_call *table[WEFT_CONTROL_CALLS_MAX];
	unsigned int made, count;
	size_t len_bytes, out_bytes;
	struct weft_list free, out;
	struct weft_list commands, queries; /* to be sent; only the first need a session */
	struct weft_list put_off;           /* to be sent again at the next tick */
};

void weft__calls_init(struct calls *calls);
/* Gives where the caller then writes the body. */
int weft__call_start(struct weft_control *control, enum frame_kind kind, size_t len_bytes, uint64_t deadline_ns,
		     answer_fn *on_answer, struct client_then then, uint8_t **body);
void weft__calls_send(struct weft_control *control);
void weft__calls_answered(struct weft_control *control, const struct frame *frame, const uint8_t *body);
void weft__calls_tick(struct weft_control *control, uint64_t now_ns);
/* The member is lost. */
void weft__calls_recall(struct calls *calls);
/* Ends the commands that have been sent in the session, or those that have not. */
void weft__calls_fail_commands(struct weft_control *control, bool sent, int status);
/* Only when no more can be begun. */
void weft__calls_fail_all(struct weft_control *control, int status);
void weft__calls_close(struct weft_control *control);

/* ---- session.c ---- */

enum client_session_phase { SESSION_DETACHED, SESSION_CLAIMING, SESSION_PUT_OFF, SESSION_ATTACHED };

struct client_session {
	enum client_session_phase phase;
	uint64_t id, nonce, attachment;
	uint64_t last, answered; /* sequences: the last that was given out; up to which none is waited for */
	bool waits[SESSION_WINDOW];
};

/* Opens or attaches it, if that is needed. */
void weft__client_session_claim(struct weft_control *control);
int weft__client_session_claimed(struct weft_control *control, int status, uint64_t id);
void weft__client_session_ended(struct weft_control *control);
/* Puts a command into the outbox, in the session. False: it has to wait. */
bool weft__client_session_send(struct weft_control *control, struct client_call *call);
void weft__client_session_release(struct client_session *session, uint64_t sequence);

/* ---- watch.c ---- */

struct watches {
	struct weft_list unsent, asked, active;
	struct weft_list
		leaving; /* were active; they stay in the table until the callbacks that go through it are over */
	struct weft_list ended; /* wait to be closed */
	unsigned int asked_count;
	struct prefixes prefixes;
	uint64_t progress;     /* up to this revision, at least, each active one has been told all */
	struct frames pending; /* the changes of a revision that is not whole yet */
	uint64_t pending_revision, pending_count;
};

void weft__watches_init(struct watches *watches);
/* Asks for those that are new, if there is a member, and lets go of those that are over. */
void weft__watches_send(struct weft_control *control);
int weft__watches_handle(struct weft_control *control, const struct frame *frame, const uint8_t *body);
/* The member is lost. */
void weft__watches_recall(struct weft_control *control);
/* Only without a member, and when no more can be begun. */
void weft__watches_fail_all(struct weft_control *control, int status);
void weft__watches_close(struct weft_control *control);

/* ---- registration.c ---- */

/* The session has ended. */
void weft__registrations_lose(struct weft_control *control);
void weft__registrations_network_changed(struct weft_control *control);
void weft__registrations_close(struct weft_control *control);

/* ---- the whole ---- */

struct weft_control {
	struct views views;
	/* What other threads read too, and so is not written while it is in use. */
	struct weft_node *node, *own_node;
	struct weft_worker *worker;
	weft_control_event_fn *on_event;
	void *user;
	struct doors doors;
	char wanted[WEFT_NAME_MAX + 1], zone[CLIENT_ZONE_MAX + 1], first_member[WEFT_NAME_MAX + 1];
	_Atomic bool has_zone;    /* and first_member */
	_Atomic bool is_filtered; /* as the last Welcome said; relaxed: it only words errors */
	char denial[512];         /* the member's words for its last WEFT_EACCES */
	char trouble[256];        /* why it has no member */

	struct weft_poller poller;
	struct weft_timer tick;
	bool stirred, tick_due, ticks_fast, in_turn, closing;
	bool connected;
	bool has_rules;            /* its member has access rules */
	struct weft_list verdicts; /* of those rules */
	bool is_downloading;       /* a backup, whose next chunk is to come while this one is written */
	bool stranded;             /* for good: another cluster has taken the place of its own */
	uint64_t group;
	struct weft_list observers, registrations;
	unsigned int registration_count;
	struct search search;
	struct network network;
	struct member_connection *line;
	bool is_held;
	int hold[2]; /* a socket pair; the member's socket is queued at the second, and stays open as long as that */
	struct frames inbox, outbox;
	struct scratch unpacked, building; /* two, since callbacks that are handed one message build others */
	struct client_session session;
	struct watches watches;
	struct calls calls;
};

/* turn.c */
void weft__control_start(struct weft_control *control);
void weft__control_stop(struct weft_control *control);
/* Handles what is in the inbox. -WEFT_EPROTO, -WEFT_ENOMEM. */
int weft__control_take_frames(struct weft_control *control);
void weft__control_tell(struct weft_control *control, enum weft_control_event event);

/* authorize.c. After the calls have ended. */
void weft__verdicts_close(struct weft_control *control);

/* errors.c */
/* Sets the sentence for a status that has come without one, and returns the status. */
int weft__control_explain(const struct weft_control *control, int status);

/* Moves all of `from` before all of `to`. */
static inline void list_prepend_all(struct weft_list *to, struct weft_list *from)
{
	while (!weft_list_empty(from)) {
		struct weft_list *last = from->prev;

		weft_list_remove(last);
		weft_list_push_front(to, last);
	}
}

#endif
