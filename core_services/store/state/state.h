/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replicated state: what the log's commands are applied to. The same commands make the same state and the same results
 * on each member, whatever bytes they are.
 */
#ifndef WEFT_STATE_STATE_H
#define WEFT_STATE_STATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define STATE_FORESEE_MAX 16u

struct raft_entry;
struct state;
struct store;

/* What the member that proposes a command puts before it (little-endian). A Command of wire/command.proto follows. */
struct command_head {
	uint64_t member;  /* its id */
	uint64_t ticket;  /* by which it knows the command again */
	uint64_t wall_ns; /* for the audit trail; nothing is decided by it */
};

struct state_opts {
	bool shared; /* with a view that other processes can map */
};

/* An empty one. Gives. -WEFT_ENOMEM, -WEFT_EMFILE. */
int weft__state_open(const struct state_opts *opts, struct state **out);
/* Its view can still be read, and is stale. */
void weft__state_close(struct state **state);

/* For state/store.h. Borrowed until close. */
const struct store *weft__state_store(const struct state *state);
/* Of a shared one: for weft__view_open, and read-only. Borrowed until close. */
int weft__state_view_fd(const struct state *state);
/* Tells the view's readers until when, on CLOCK_MONOTONIC, they may take it for current; 0: it is stale. */
void weft__state_vouch(struct state *state, uint64_t valid_until_ns);

/* A packed Result, borrowed until the next command. */
struct state_result {
	const void *data;
	size_t len_bytes;
};

/*
 * Applies the payload of the log's entry `index`; result may be NULL. A command that is refused is applied too: its result
 * says why. now_ns only starts this member's count of a lease's time. -WEFT_ENOMEM, -WEFT_EVERSION: the member cannot go on.
 */
int weft__state_apply(struct state *state, uint64_t index, const void *data, size_t len_bytes, uint64_t now_ns,
		      struct state_result *result);
/* From now on beat is called often while commands are applied. It must leave the state and the last error alone. */
void weft__state_set_pulse(struct state *state, void (*beat)(void *user), void *user);
/* Whether a payload could be applied. Changes nothing, but ends the last result. -WEFT_ENOMEM, -WEFT_EVERSION. */
int weft__state_check(struct state *state, const void *data, size_t len_bytes);
/* A hint, which changes nothing: so many entries are applied next. It looks at the first STATE_FORESEE_MAX. */
void weft__state_foresee(const struct state *state, const struct raft_entry *entry, size_t count);
uint64_t weft__state_revision(const struct state *state);

/* A snapshot is of the state as it is at its beginning, and is taken in pieces between further commands. -WEFT_ENOMEM. */
int weft__state_save_begin(struct state *state);
/* Right after save_begin, for a backup: leaves out the secrets with which processes claim their sessions. */
void weft__state_save_without_nonces(struct state *state);
bool weft__state_is_saving(const struct state *state);
/* Fills at most size_bytes, maybe far fewer, and returns how many; 0: that was all. */
size_t weft__state_save_next(struct state *state, void *out, size_t size_bytes);
/* Also early. */
void weft__state_save_end(struct state *state);

/* Into an empty state, in pieces of any size. -WEFT_EPROTO, -WEFT_EVERSION, -WEFT_ENOMEM. */
int weft__state_load(struct state *state, const void *data, size_t len_bytes);
/* Whether the load is past all sessions and leases. */
bool weft__state_is_loading_keys(const struct state *state);
int weft__state_load_end(struct state *state, uint64_t now_ns);

#endif
