/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A link: everything between one of our workers and one of a peer's. It has one path, the lanes that our senders opened
 * on it, and the lanes that the peer opened towards us.
 */
#ifndef LINK_H
#define LINK_H

#include "link/selector.h"
#include "node/hosts.h"
#include "node/mail.h"
#include "path/direct.h"
#include "wire/control.h"

#include <weft/send.h>

#define WEFT__LINK_LANES 64
#define WEFT__LINK_FIRST_LANES 4 /* most links have no more */

struct weft__station;
struct weft__view;
struct weft__note;
struct weft_op;
struct weft__connecting;
struct weft__mover;
struct weft__kept;

/* Priorities above normal use the express class of the path. */
static inline uint8_t weft__class_of(enum weft_priority priority)
{
	return priority < WEFT_PRIORITY_NORMAL ? WEFT_CLASS_EXPRESS : WEFT_CLASS_NORMAL;
}

/* WEFT_LATEST: the message that could not be sent yet. */
struct weft__latest {
	struct weft_buf *buf; /* NULL: none */
	size_t len_bytes;
	uint64_t tag, immediate;
	bool has_header;
	bool is_loan; /* the application's own, else our copy */
	enum weft_completion completion;
	struct weft_op *op; /* to report on; may be NULL */
};

/* How much a lane had sent at some point. */
struct weft__lane_position {
	uint32_t sequence;
	uint64_t bytes;
} __attribute__((packed, aligned(4))); /* a link at rest has 1 KiB, its sender included */

/* Our end of a lane that we send on. */
struct weft__tx_lane {
	/* what a send looks at, together */
	uint32_t next_sequence;
	uint32_t limit_sequence;
	uint64_t sent_bytes;
	uint64_t limit_bytes;
	uint16_t id;
	bool opened;     /* credit has come */
	bool any_size;   /* while all is delivered, the next message may exceed the limit of bytes */
	bool told;       /* the open has been sent */
	bool no_channel; /* the peer has said that it has none of this name */
	uint16_t resets; /* how often the peer has said that it closed the channel */
	uint8_t class_;
	uint32_t generation; /* of the lane number: credit for an earlier holder of it is ignored */
	uint32_t delivered_sequence;
	uint32_t staged_count;   /* staged operations: later sends must not overtake them */
	uint32_t deficit_bytes;  /* what it may still copy before the next lane's turn */
	struct weft__link *link; /* NULL: not on a link */
	struct weft_sender *sender;
	struct weft_list unacked;   /* operations in order of their sequence */
	struct weft_list staged;    /* the same that are not sent yet */
	struct weft_list in_staged; /* the link's list of lanes with such */
	struct weft_list copies;    /* operations of those that a network still carries, oldest first */
	struct weft__latest latest;
	struct weft_list dirty;  /* on the link's list of lanes with something to tell */
	struct weft__kept *kept; /* what is not confirmed; NULL where the path does not change */
	/* pending.c: all before settled is delivered or reported as lost; it moves to checkpoint when credit passes that */
	struct weft__lane_position settled, checkpoint;
};

/* What all messages of a lane have in common, as it stands in weft_rx: copied from one to the other as it is. */
struct weft__rx_origin {
	const char *peer;
	uint64_t peer_incarnation;
	struct weft_channel *channel;
	struct weft_worker *worker;
};

/* Our end of a lane that the peer sends on. */
struct weft__rx_lane {
	uint32_t next_sequence;
	uint32_t limit_sequence;  /* the largest that was told, also by an earlier channel of the name: nothing may come
				  * beyond, but what was sent by the older one may still be on its way */
	uint32_t credit_sequence; /* from this message on, and from these bytes, new credit is told */
	uint64_t credit_bytes;
	uint64_t received_bytes;
	uint64_t limit_bytes;       /* so too */
	uint64_t max_message_bytes; /* and so too: ours, or what the peer announced, if that is less */
	uint32_t told_delivered;    /* in the last credit */
	uint32_t any_sequence;      /* this message may exceed the limit of bytes, if any_size */
	bool any_size;
	uint32_t held_messages; /* received, and not given back: unexpected or kept */
	uint64_t held_bytes;
	uint32_t generation;
	uint16_t id;
	bool reset_due;  /* WEFT__LANE_RESET is to be told, before to_tell */
	uint16_t resets; /* how often it was */
	uint8_t to_tell; /* WEFT__CREDIT, WEFT__LANE_WAITING or 0 */
	struct weft__link *link;
	struct weft__view *view; /* NULL: there is no such channel (yet) */
	struct weft__rx_origin origin;
	struct weft_list unexpected; /* loans of this lane that wait for a taker, oldest first */
	struct weft_list in_view;
	struct weft_list dirty;
	/* See promise.h: what its sender was told of and may have to wait; how much it is told of at a time; and its station's
	 * list of those that could be told of nothing. */
	uint32_t promised, step;
	struct weft_list starved;
	/* Of the next message, see channel/arriving.c: what the hook has said, and whose buffer it fills. NULL: none. */
	struct weft_op *answer, *filled;
	struct weft__target target;
	struct weft__lane_terms terms;
	struct weft__note *last_note; /* made beforehand: the peer's end must not go untold */
};

/* What a link has under the number of a lane. */
struct weft__lane_number {
	struct weft__tx_lane *tx;
	struct weft__rx_lane *rx;
	uint16_t replies; /* that found the ring full, to requests of the peer's lane; they may outlast it */
};

enum weft__link_state {
	WEFT__LINK_CONNECTING,
	WEFT__LINK_UP,
	WEFT__LINK_MOVING,   /* its path broke, and another is looked for, see move.h */
	WEFT__LINK_RETRYING, /* nobody there; some sender waits for the peer */
	WEFT__LINK_DORMANT,  /* closed because it was idle; the next send opens it */
	WEFT__LINK_DOWN,     /* the path is dead; kept loans may still be read */
};

/* Where the closing of an idle link stands. Not WEFT__AWAKE: nothing is sent. */
enum weft__idle_state {
	WEFT__AWAKE,
	WEFT__IDLE_ASKED,   /* we asked */
	WEFT__IDLE_AGREED,  /* the peer asked, and may close the path */
	WEFT__IDLE_CLOSING, /* it said that it does */
	WEFT__IDLE_DUE,     /* the peer agreed: we close the path with this turn */
};

struct weft__link {
	struct weft__station *station;
	struct weft_path *path; /* NULL unless UP or DOWN */
	enum weft__link_state state;
	bool closing;              /* leaves as soon as nothing is pending */
	bool end_reported;         /* see pending.h */
	bool shunned;              /* no sender is put on it */
	bool connect_out;          /* the outcome of a connect has yet to come */
	bool connect_void;         /* and will be of no use, as the link has come to rest since */
	bool holder;               /* all that it has is a path that another link has left, or will take */
	bool is_scout;             /* all that it does is to try a way, see scout.h */
	bool served;               /* it has some waiting or promised messages */
	int connect_error;         /* of the last attempt that failed; 0: none did */
	struct weft__mail refused; /* if it is that the runner could not even try */
	/* from the connect until the end; NULL: the peer connected, or no memory */
	struct weft__connecting *connecting;
	const char *peer_node, *peer_worker; /* the parts of peer, in its memory; the second may be "" */
	struct weft__selector selector;
	uint64_t peer_incarnation; /* 0: it was never up */
	uint32_t peer_uid;         /* as long as the link lives: whoever says the same name is not the same */
	uint32_t kept;             /* received loans of it that the application keeps */
	uint64_t kept_bytes;
	uint8_t way;               /* the one that is tried, see node/book.h */
	struct weft__ip_choice ip; /* where that way has a host name */
	uint8_t peer_index;        /* of the peer's worker */
	uint8_t peer_role;
	bool peer_reads_series;
	uint64_t token;            /* by which who connected proves on another path that it is the same; 0: none yet */
	struct weft__mover *mover; /* NULL: it ends with its path */
	struct weft__link *held_for; /* of a holder: that link, as long as the path is to stay open */
	uint64_t retry_ns;
	struct weft_timer retry;
	uint64_t close_lanes[WEFT_CLASS_COUNT]; /* bit per lane number: a close is to be sent, after its data */
	uint32_t next_generation;
	/* idle.c */
	uint8_t idle;        /* enum weft__idle_state */
	uint8_t idle_heard;  /* classes by which the peer's question has come */
	uint8_t idle_agreed; /* and its yes to ours */
	uint8_t idle_tell;   /* what to say, in the classes whose bits are set */
	uint8_t idle_classes;
	bool wake_wanted; /* something wants to send */
	uint32_t idle_round, idle_tell_round;
	uint32_t peer_round, peer_off_round; /* of the peer's last question, and of the last that it called off */
	unsigned int latest_count;           /* lanes with a WEFT_LATEST message that waits */
	struct weft_timer patience;          /* while the other side has a word to say */
	uint64_t activity, active_ns;        /* a sum that traffic changes; and when it last had */
	struct weft_list in_station, in_busy;
	struct weft_list in_names; /* the station's named_links, or its ended_links */
	struct weft_list senders;
	struct weft_list tx_dirty, rx_dirty;          /* lanes with something to tell */
	struct weft_list staged[WEFT_PRIORITY_COUNT]; /* lanes with staged operations, in turns */
	struct weft_list replies;                     /* replies that found the ring full */
	unsigned int waiting;        /* its messages that wait for a taker, also of lanes that have been closed */
	unsigned int waiting_closed; /* of those: of lanes that have been closed */
	unsigned int promised;       /* and those that may have to */
	unsigned int starved_count;  /* lanes of it in the list of those that could be told of nothing */
	struct weft__asker *asker;   /* what counts its requests that will be answered later; NULL when it is not up */
	uint16_t calls;              /* requests that came by it and will be answered later */
	uint16_t replies_count;      /* of them */
	uint16_t number_count;       /* lanes below so many have a place in numbers */
	struct weft__lane_number *numbers; /* first_numbers, until a lane beyond those is opened */
	struct weft__lane_number first_numbers[WEFT__LINK_FIRST_LANES];
	char peer[]; /* as senders name it: "NODE" or "NODE/WORKER" */
};

/* Under which name the book has the peer's addresses. */
static inline const char *weft__link_book_name(const struct weft__link *link)
{
	return *link->selector.book_name ? link->selector.book_name : link->peer_node;
}

/* The lane with any number; NULL: none is open. */
static inline struct weft__tx_lane *weft__tx_lane_at(const struct weft__link *link, unsigned int id)
{
	return id < link->number_count ? link->numbers[id].tx : NULL;
}

static inline struct weft__rx_lane *weft__rx_lane_at(const struct weft__link *link, unsigned int id)
{
	return id < link->number_count ? link->numbers[id].rx : NULL;
}

/* ---- link.c: its life ---- */

/* The link to peer, made if there is none: -WEFT_ENOMEM, -WEFT_EAGAIN (the runner's mailbox is full). */
int weft__link_to(struct weft__station *station, const char *peer, const struct weft__selector *selector,
		  struct weft__link **out);
/* Events of the driver. */
void weft__link_path_up(void *port_user, struct weft_path *path, const struct weft_hello *theirs, void *request);
void weft__link_connect_failed(void *port_user, void *request, int error, const char *why);
void weft__link_path_down(void *port_user, struct weft_path *path, enum weft_down_reason reason);
/* Whether the link that has this path outlives it, as far as is known here. */
bool weft__link_has_other_way(const struct weft_path *path);
/* Whether this is the user whom the link had as its peer, if it had one. */
bool weft__link_same_user(const struct weft__link *link, const struct weft_peer_identity *peer);
/* A link to the same peer that is up; only one to the same user, once it is known who that is. NULL: none. */
struct weft__link *weft__link_up_like(const struct weft__link *like);
/* The senders of a link that is not up go to one that is. */
void weft__link_merge(struct weft__link *from, struct weft__link *to);
/* The peer broke the protocol: counts it and ends the link. */
void weft__link_violation(struct weft__link *link, const char *what);
/* Closes the path of a link on which nothing is under way; its senders stay. */
void weft__link_rest(struct weft__link *link);
/* Something wants to send on a link that is dormant, or about to be. */
void weft__link_wake(struct weft__link *link);
/* One that is not connected yet; NULL without memory. Copies peer, which is a valid name. */
struct weft__link *weft__link_new(struct weft__station *station, const char *peer);
/* So many more, or fewer, are up. */
void weft__link_count(struct weft__station *station, int change);
/* Ends a link at once: lanes are lost, nothing more is sent. Its memory goes with weft__link_reap. */
void weft__link_end(struct weft__link *link, int cause);
/* Frees a dead link that nothing refers to any more; not from inside its own callbacks. */
bool weft__link_reap(struct weft__link *link);
/* The port has gone with its paths: only memory is left. */
void weft__link_forget(struct weft__link *link);

/* ---- limit.c ---- */

/* Whether one more link is allowed: 0, -WEFT_EAGAIN, -WEFT_ENOSPC. */
int weft__link_check_count(struct weft__station *station, const char *peer);
/* All links are taken: logs so, once until weft__link_room. Thread: owner, or runner. */
void weft__link_full(struct weft__station *station, const char *peer);
void weft__link_room(struct weft__station *station);

/* ---- numbers.c ---- */

/* Before a lane is opened: makes a place for its number, which stays. False without memory. */
bool weft__link_make_number(struct weft__link *link, unsigned int id);
void weft__link_numbers_init(struct weft__link *link);
void weft__link_numbers_fini(struct weft__link *link);

/* ---- change.c: its path is exchanged ---- */

/* A link that only holds this path, of which nothing is read meanwhile, until it is let go of. NULL without memory. */
struct weft__link *weft__link_hold(struct weft__link *link, struct weft_path *path);
/* Its path, if it still has one, is closed at the end of the turn, or when nothing that came by it is kept any more. */
void weft__link_let_go(struct weft__link *holder);
/* One to the same peer that has ended before it began; NULL: no memory. */
struct weft__link *weft__link_new_ended(const struct weft__link *like);
/* The path is closed, as soon as nothing that came by it is kept any more. False without memory. */
bool weft__link_leave_path(struct weft__link *link);
/* Another path, in place of the one that it left. */
void weft__link_take_path(struct weft__link *link, struct weft_path *path);

/* ---- tx.c: lanes we send on ---- */

/* Gives the sender's lane a number on the link; the peer is told at the next flush. -WEFT_ENOSPC. */
int weft__tx_lane_open(struct weft__link *link, struct weft__tx_lane *lane);
/* The lane begins anew under its number: the path is another one. */
void weft__tx_lane_renew(struct weft__tx_lane *lane);
/* Takes the number back; what is pending on the lane ends with status. */
void weft__tx_lane_close(struct weft__tx_lane *lane, int status);
/* From a link that was never up, or is at rest, to one that is up, with the latest message that waits. -WEFT_ENOSPC. */
int weft__tx_lane_move(struct weft__tx_lane *lane, struct weft__link *to);
/* What the peer says of our lanes. */
void weft__tx_credit(struct weft__link *link, const struct weft_rx_frame *frame);
void weft__tx_waiting(struct weft__link *link, const struct weft_rx_frame *frame);
void weft__tx_reset(struct weft__link *link, const struct weft_rx_frame *frame);
/* The peer has closed the channel: what becomes of that which was on its way is not known. */
void weft__tx_lane_reset(struct weft__tx_lane *lane);

/* ---- flush.c: what is due at the end of a turn ---- */

/* Puts the link on its station's list of links with something to send. */
void weft__link_busy(struct weft__link *link);
/* Sends control, replies and staged copies that are due, the last within *budget_bytes, which it lowers; true when all of
 * it is gone. */
bool weft__link_flush(struct weft__link *link, size_t *budget_bytes);
/* The lane's channel closes: tells its sender what was delivered, if there is room. The sender reports the rest as lost. */
void weft__rx_lane_last_credit(struct weft__rx_lane *lane);
/* Sends a frame of control; false when there is no room. */
bool weft__link_control(struct weft__link *link, enum weft_class class_, uint64_t meta, const void *data,
			size_t len_bytes);

/* ---- idle.c: links without traffic ---- */

/* Looks for links that have been idle for long. */
void weft__idle_look(struct weft_timer *timer, void *user);
/* A link is up: it will be looked at. */
void weft__idle_watch(struct weft__link *link);
/* Asks the peer of the link that has been idle for longest to close it, unless one is being closed; false when all are in
 * use. */
bool weft__idle_close_one(struct weft__station *station);
/* A sum that traffic changes, in either direction. */
uint64_t weft__idle_activity(const struct weft__link *link);
/* What the peer says about it. */
void weft__idle_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Tells that the path goes now, and that this is no farewell; false when there was no room. */
bool weft__idle_say_close(struct weft_path *path, uint32_t round);
/* Whether nothing of the peer's is in use here and no outcome is due, so that the path may go without its end. */
bool weft__idle_may_rest(const struct weft__link *link);
/* Whether a sender needs the link: it has met back-pressure, or has not been ready yet. */
bool weft__idle_is_wanted(const struct weft__link *link);
/* The peer is another incarnation than the one that the senders of this link knew before it was idle. */
void weft__idle_lose_parked(struct weft__link *link);
/* The other side has kept us waiting for too long. */
void weft__idle_overdue(struct weft_timer *timer, void *user);
/* Tells what is to be told, and closes what is due; false when there was no room. */
bool weft__idle_flush(struct weft__link *link);

/* ---- staged.c ---- */

/* Copies and sends staged operations, at most *budget_bytes, which it lowers; true when none is left. */
bool weft__staged_flush(struct weft__link *link, size_t *budget_bytes);
/* Copies that are under way hold up no later ones any more. */
void weft__staged_forget_copies(struct weft__tx_lane *lane);

/* ---- rx.c: frames that came in ---- */

void weft__link_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Answers the offer of a port over datagrams (path/direct.h); false: it has none. */
bool weft__link_take_offer(struct weft__station *station, struct weft_port *port);
/* The channel has somewhere to deliver to now: credit for a lane that waited for it. */
void weft__rx_lane_attach(struct weft__rx_lane *lane, struct weft__view *view);
/* The channel was closed: the sender is told, what still comes is dropped. */
void weft__rx_lane_detach(struct weft__rx_lane *lane);
/* The peer closed the lane (0), or its link has ended, and why. */
void weft__rx_lane_free(struct weft__rx_lane *lane, int cause);
/* Messages were delivered or given back: tells the sender when it matters, or now. */
void weft__rx_lane_credit(struct weft__rx_lane *lane, bool now);
/* The path is another one: what was told of the lane last is told again. */
void weft__rx_lane_tell_again(struct weft__rx_lane *lane);
/* Messages before this one have been delivered. */
uint32_t weft__rx_lane_delivered(const struct weft__rx_lane *lane);

#endif
