/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parts of the state, as they see each other. After -WEFT_ENOMEM from any of this it is only fit to be closed.
 */
#ifndef WEFT_STATE_STATE_PRIVATE_H
#define WEFT_STATE_STATE_PRIVATE_H

#include "state/answers.h"
#include "state/command.h"
#include "state/lease.h"
#include "state/plain_put.h"
#include "state/state.h"
#include "state/store_private.h"

struct kept_session {
	struct session session;
	struct answers answers;
	struct signature *signature;
	struct owner owner;
	uint64_t saved; /* the last snapshot that has it, or began before it */
};

struct kept_lease {
	struct lease lease;
	struct owner owner;
	uint64_t saved;
	size_t place; /* among the deadlines */
};

struct state {
	uint64_t last_id; /* of a session or lease */
	struct table sessions, nonces, leases;
	struct table lease_counts; /* a size_t by user id + 1 */
	uint64_t sessions_generation;
	size_t results_bytes;          /* that the sessions keep packed */
	struct kept_lease **deadlines; /* a binary heap of all leases */
	size_t deadline_capacity;
	struct scratch scratch;
	size_t scratch_bytes;
	uint64_t snapshots; /* that have been begun */
	struct saver *saver;
	struct loader *loader;
	struct plain_put plain_put;
	Pb__Result no_result; /* copied faster than gcc makes one, with `rep stos` */
	struct store store;
};

/* Makes a revision of what it has written so far. */
int weft__command_commit(struct state_command *command);

/* Adds a reference to signature. NULL: -WEFT_ENOMEM. */
struct kept_session *weft__session_add(struct state *state, const struct session *session, struct signature *signature);
int weft__session_apply_open(struct state_command *command, const Pb__SessionOpen *message);
int weft__session_apply_attach(struct state_command *command, const Pb__SessionAttach *message);
int weft__session_apply_close(struct state_command *command, const Pb__SessionClose *message);
/* Refuses a command whose session is not there. */
int weft__session_missing(struct state_command *command, uint64_t id);
/* Makes the names of one from outside safe to show. */
void weft__author_clean(struct author *author);
void weft__sessions_free(struct state *state);

int weft__lease_add(struct state *state, const struct lease *lease);
int weft__lease_grant(struct state_command *command, uint64_t ttl_ns);
int weft__lease_renew(struct state_command *command, uint64_t id);
int weft__lease_revoke(struct state_command *command, uint64_t id);
int weft__lease_expire(struct state_command *command, const Pb__LeaseExpire *message);
void weft__leases_free(struct state *state);

/* Copy on write: before one changes or goes, a snapshot that is being taken gets it as it is. */
int weft__save_session(struct state *state, struct kept_session *kept);
int weft__save_lease(struct state *state, struct kept_lease *kept);
void weft__loader_free(struct state *state);

#endif
