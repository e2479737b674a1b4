/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replicated data: registers, maps, sets and counters (CRDTs) that every host can change at any time, even in a
 * partition. Each weftd holds a full copy, and the copies converge. In libweft-coordination.so. See
 * docs/guide/replicated-data.md.
 *
 * A handle lives on the worker of its connection (weft/control.h), whose thread is its owner. A call with a deadline
 * polls that worker until the local weftd has answered, and must not be made inside a callback. Deadlines are on
 * weft_clock_real. Such a call copies its arguments, and may end with
 *
 *   -WEFT_EINVAL        a bad argument, or the object has another type
 *   -WEFT_EACCES        the access rules do not allow it
 *   -WEFT_EMSGSIZE      the value or the result is too large
 *   -WEFT_EQUOTA        the store is full, or other hosts have denied too many of this host's removals
 *   -WEFT_EIO           the change was made, but weftd cannot write it to its disk
 *   -WEFT_ECONNREFUSED  that weftd holds no replicated data
 *   -WEFT_ETIMEDOUT, -WEFT_EPEERRESET   the change may have been made
 *   -WEFT_ENOMEM, -WEFT_EFORK
 */
#ifndef WEFT_STATE_H
#define WEFT_STATE_H

#include <weft/control.h>

WEFT_BEGIN_DECLS

#define WEFT_STATE_NAME_MAX 255 /* bytes of [A-Za-z0-9._/-] */
#define WEFT_STATE_KEY_MAX 1024 /* bytes of a map's key or a set's element, which is not empty */
#define WEFT_STATE_VALUE_MAX 32768

struct weft_state;
struct weft_state_watch;

/* An object gets its type from its first change, and exists until it is empty. */
enum weft_state_type {
	WEFT_STATE_REGISTER = 1,
	WEFT_STATE_MAP,
	WEFT_STATE_SET,
	WEFT_STATE_COUNTER,
};

/* Which of the concurrent values of a register or of a map's key a reader gets. Hosts with the same values choose alike. */
enum weft_state_rule {
	WEFT_STATE_LATEST, /* last writer wins, by hybrid logical clock */
	WEFT_STATE_ALL,    /* multi-value: each distinct value, the latest first */
	WEFT_STATE_MIN, /* decimal numbers are ordered by value, and before all other values, which are ordered bytewise */
	WEFT_STATE_MAX,
};

/* A register's value, a map's key, a set's element or a counter. No pointer is NULL, and a zero byte follows value. */
struct weft_state_item {
	const char *name;
	const char *key; /* a map's key or a set's element, else "" */
	const void *value;
	size_t len_bytes;
	int64_t count;    /* of a counter */
	const char *host; /* the member that made the last change */
	uint64_t time_ns; /* of that change, since 1970 */
	enum weft_state_type type;
	unsigned int conflicts; /* how many other values were written concurrently; the next write replaces them all */
};

/* Only the library creates this struct, so fields may be added at its end. */
struct weft_state_list {
	const struct weft_state_item *items; /* sorted by name, type and key */
	size_t count;
};

/* Opens a handle for replicated data. Keeps control, and must be closed before it. Does not wait. The caller owns
 * the result. Errors: -WEFT_ENOMEM, -WEFT_ENOSPC. Thread: owner. */
WEFT_API int weft_state_open(struct weft_control *control, struct weft_state **out);
/* Closes the handle and its watches. Sets *state to NULL. Do not call it inside a callback. Thread: owner. */
WEFT_API void weft_state_close(struct weft_state **state);

/* Sets a map's key, or a register if key is NULL. Thread: owner. */
WEFT_API int weft_state_set(struct weft_state *state, const char *name, const char *key, const void *value,
			    size_t len_bytes, uint64_t deadline_ns);
/* Adds an element to a set. Thread: owner. */
WEFT_API int weft_state_add(struct weft_state *state, const char *name, const char *element, uint64_t deadline_ns);
/* Adds to a counter, which starts at 0. amount may be negative. If concurrent changes overflow it, it reads as
 * INT64_MAX or INT64_MIN. Errors: -WEFT_ERANGE: it, or this host's share of it, would overflow. Thread: owner. */
WEFT_API int weft_state_increment(struct weft_state *state, const char *name, int64_t amount, uint64_t deadline_ns);
/* Removes a map's key or a set's element, or the whole object if key is NULL. Concurrent changes survive.
 * Errors: -WEFT_ENOENT: this host does not have it. Thread: owner. */
WEFT_API int weft_state_remove(struct weft_state *state, const char *name, const char *key, uint64_t deadline_ns);

/* Reads this host's copy of the objects that match pattern: a name, or its beginning and a final *, which leaves out what the
 * access rules hide. Gives a list, which may be empty. Thread: owner. */
WEFT_API int weft_state_get(struct weft_state *state, const char *pattern, enum weft_state_rule rule,
			    uint64_t deadline_ns, struct weft_state_list **out);
/* Frees a list, and sets *list to NULL. Thread: any. */
WEFT_API void weft_state_list_free(struct weft_state_list **list);

/* Borrows list. After an error list is NULL, the last error says why, and the watch keeps trying. */
typedef void weft_state_watch_fn(const struct weft_state_list *list, int status, void *user);
/*
 * Delivers what weft_state_get would return, at first and after changes, from the worker's turns. Changes in quick
 * succession are delivered as one. Copies pattern and keeps user. The caller owns the result. Errors: -WEFT_EINVAL,
 * -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_state_watch_open(struct weft_state *state, const char *pattern, enum weft_state_rule rule,
				   weft_state_watch_fn *on_change, void *user, struct weft_state_watch **out);
/* Closes a watch, and sets *watch to NULL. It may be called inside the watch's callback. No callback runs
 * afterwards. Thread: owner. */
WEFT_API void weft_state_watch_close(struct weft_state_watch **watch);

WEFT_END_DECLS

#endif
