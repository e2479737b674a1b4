/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the public calls of configuration, registry and administration are built on. The rules of weft/control.h hold: the
 * owner's thread unless said otherwise, no callback from inside a call, a sentence with each error.
 */
#ifndef WEFT_CLIENT_CLIENT_H
#define WEFT_CLIENT_CLIENT_H

#include "view/view.h"
#include "wire/client.pb-c.h"
#include "wire/command.pb-c.h"

#include <weft/config.h>

/* ---- commands ---- */

struct client_then;
/* Once. result is there, and borrowed, whenever the command was applied: also if status is its refusal. */
typedef void client_result_fn(int status, const Pb__Result *result, const struct client_then *then);

/* Is kept with the call, so that wrapping an application's callback takes no allocation. */
struct client_then {
	client_result_fn *done;
	void (*callback)(void);
	void *user;
};

/* Has it applied once, in the connection's session, whose fields are left 0 here. Copies. */
int weft__client_command(struct weft_control *control, const Pb__Command *command, uint64_t deadline_ns,
			 struct client_then then);
/* Commands with that user go on, but nobody is told of their end. */
void weft__client_forget(struct weft_control *control, const void *user);

/*
 * Sends a packed Admin and waits for its packed answer, which it gives, for free(3). Needs neither leader nor session. What the
 * replica fails with is returned; it is repeated only if the member is lost.
 */
int weft__client_admin(struct weft_control *control, const void *admin, size_t len_bytes, uint64_t deadline_ns,
		       void **answer, size_t *answer_bytes);

struct weft_raft_status;
/* What such an answer says: its error, or 0 and, if out is not NULL, a status, which it gives. */
int weft__client_admin_answer(const void *data, size_t len_bytes, struct weft_raft_status **out);

/* ---- blocking forms: begin, start the call, wait ---- */

struct client_wait {
	bool over;
	int status;
	char sentence[512];
};

/* -WEFT_EINVAL inside a callback of the worker, and errors of weft__control_check. */
int weft__client_wait_begin(struct weft_control *control, struct client_wait *wait);
/* For the callback; `wait` is a struct client_wait. */
void weft__client_wait_end(int status, void *wait);
/* Turns the worker until then, and returns that status with its sentence. */
int weft__client_wait(struct weft_control *control, struct client_wait *wait);

/* ---- local reads ---- */

/* Finds keys and copies what it wants. May be run several times, and see anything in all but the last. */
typedef int client_read_fn(struct view_read *read, void *user);
/* What `look` returns, or -WEFT_ESTALE, -WEFT_EAGAIN, -WEFT_EPROTO, -WEFT_EFORK. Any thread. */
int weft__client_read(struct weft_control *control, bool allow_stale, client_read_fn *look, void *user);
/* To append to an error about what such a read has not found. Any thread. */
const char *weft__client_missing_hint(const struct weft_control *control);
/* As weft_control_sync, but -WEFT_EACCES if key may not be read. */
int weft__client_sync_for(struct weft_control *control, struct key key, uint64_t deadline_ns);

/* ---- lists and history ---- */

struct client_scan {
	struct key prefix;
	bool history;
	uint64_t revision; /* as of weft_config_list and weft_config_history */
	enum weft_config_read how;
	int (*each)(const Pb__Change *change, uint64_t as_of, void *user); /* not 0: ends it with that */
	weft_config_end_fn *end;
	void *user;
	bool sizes_only; /* as in Scan */
};

/* Copies. */
int weft__client_scan(struct weft_control *control, const struct client_scan *scan, uint64_t deadline_ns);

/* As weft_config_list, but without the value that a rollout stages on this host. */
int weft__client_list_stored(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
			     weft_config_entry_fn *each, void *user, uint64_t *as_of);

/* ---- watches ---- */

struct client_watch;
struct client_watcher;
/* As weft_config_watch_fn. more: another change of that revision follows at once. */
typedef void client_change_fn(int status, const Pb__Change *change, bool more, const struct client_watcher *watcher);

struct client_watcher {
	client_change_fn *tell;
	void (*callback)(void);
	void *user;
};

/* As weft_config_watch. Copies. Gives; what is still open goes with the connection, after its observers have heard of that. */
int weft__client_watch(struct weft_control *control, struct key prefix, uint64_t from_revision,
		       struct client_watcher watcher, struct client_watch **out);
void weft__client_watch_close(struct client_watch **watch);
struct weft_control *weft__client_watch_control(const struct client_watcher *watcher);
/* For a `tell` that cannot use a change: ends its watch, and calls it once more, with status. */
void weft__client_watch_fail(const struct client_watcher *watcher, int status);

struct weft_registry_watch;
/* Inside its callback: the weft_node_id of the instance's peer, or 0 if that is not known. */
uint64_t weft__registry_watch_node_id(const struct weft_registry_watch *watch);

/* ---- the connection ---- */

/* The caller's storage. It leaves by weft_list_remove, at any time. */
struct client_observer {
	void (*on_close)(struct client_observer *observer);    /* after all calls have ended; it has left already */
	void (*on_stranded)(struct client_observer *observer); /* may be NULL; must not call the application */
	struct weft_list link;
};

void weft__client_observe(struct weft_control *control, struct client_observer *observer);
/* Whether something may be begun. -WEFT_EINVAL (not by this thread), -WEFT_ECLOSED, -WEFT_EUNREACHABLE, -WEFT_EFORK. */
int weft__control_check(const struct weft_control *control);
/* That of its first member, which stands for the machine's; "" before. Any thread. */
const char *weft__client_zone(const struct weft_control *control);
/* Its name, by which a rollout knows this host; "" before. Any thread. */
const char *weft__client_first_member(const struct weft_control *control);

#endif
