/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What ends by time: sessions that nobody answers for, and leases. Time only decides what is proposed. The command names the
 * attachment or renewal that it has seen, so one that comes too late does nothing.
 */
#include "runner/front/exclusive.h"
#include "runner/front/front_private.h"
#include "state/lease.h"

#include <stdlib.h>
#include <sys/param.h>

#define SESSIONS_A_TICK 512
#define LEASES_A_TURN 64
#define REPEAT_NS (1000 * FRONT_MS)

struct orphan {
	struct weft_list link;
	uint64_t session, attachment;
	uint64_t since_ns, due_ns;
};

static bool is_orphaned(const struct front *front, const struct session *session)
{
	if (session->member == weft__replica_id(front->replica))
		return !weft__prefixes_find(&front->nonces,
					    (struct key){(const char *)&session->nonce, sizeof session->nonce});
	return front->leads_since_ns && weft__replica_misses(front->replica, session->member, session->member_name);
}

/* What the last round has noted of a session, or NULL. Notes of those between it and the one before, which have ended, go. */
static struct orphan *take_note(struct sweep *sweep, uint64_t session)
{
	WEFT_LIST_FOR_EACH(at, &sweep->orphans) {
		struct orphan *orphan = WEFT_CONTAINER_OF(at, struct orphan, link);

		if (orphan->session <= sweep->after || orphan->session > session)
			break;
		weft_list_remove(at);
		if (orphan->session == session)
			return orphan;
		free(orphan);
	}
	return NULL;
}

static bool may_expire(const struct front *front, const struct session *session, const struct orphan *orphan)
{
	uint64_t doubt_ns;

	return !weft__session_is_exclusive(front_store(front), session->id, &doubt_ns) ||
	       weft__replica_is_fenced(front->replica, session->member, session->member_name, doubt_ns,
				       MAX(orphan->since_ns, front->leads_since_ns), weft_worker_now(front->worker));
}

/* A verdict on another member must not be forwarded to the next leader, which may have renewed that member's lease. */
static void expire_session(struct front *front, const struct session *session)
{
	Pb__SessionClose closing = PB__SESSION_CLOSE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	uint8_t packed[64];

	closing.session = session->id;
	closing.attachment = session->attachment;
	command.what_case = PB__COMMAND__WHAT_CLOSE;
	command.close = &closing;
	if (session->member == weft__replica_id(front->replica))
		(void)weft__front_propose(front, &command, NULL, NULL);
	else
		weft__replica_append(front->replica, packed, pb__command__pack(&command, packed));
}

static void visit(struct front *front, const struct session *session, uint64_t now_ns)
{
	struct orphan *orphan = take_note(&front->sweep, session->id);

	if (!is_orphaned(front, session) || (orphan && orphan->attachment != session->attachment)) {
		free(orphan);
		return;
	}
	if (!orphan) {
		orphan = malloc(sizeof *orphan);
		if (!orphan)
			return;
		*orphan = (struct orphan){.session = session->id,
					  .attachment = session->attachment,
					  .since_ns = now_ns};
		if (__builtin_add_overflow(now_ns, front->opts->grace_ns, &orphan->due_ns))
			orphan->due_ns = WEFT_NEVER;
	}
	weft_list_push_back(&front->sweep.orphans, &orphan->link);
	if (now_ns >= orphan->due_ns && may_expire(front, session, orphan)) {
		expire_session(front, session);
		orphan->due_ns = now_ns + REPEAT_NS;
	}
}

void weft__front_sweep(struct front *front, uint64_t now_ns)
{
	struct sweep *sweep = &front->sweep;

	if (!weft__replica_is_current(front->replica)) { /* time in which nobody can attach a session does not count */
		weft__front_sweep_reset(front);
		return;
	}
	for (unsigned int i = 0; i < SESSIONS_A_TICK; i++) {
		const struct session *session = weft__session_next(front_state(front), sweep->after);

		if (!session) {
			free(take_note(sweep, UINT64_MAX));
			sweep->after = 0;
			return;
		}
		visit(front, session, now_ns);
		sweep->after = session->id;
	}
}

void weft__front_sweep_reset(struct front *front)
{
	WEFT_LIST_FOR_EACH(at, &front->sweep.orphans)
		free(WEFT_CONTAINER_OF(at, struct orphan, link));
	weft_list_init(&front->sweep.orphans);
	front->sweep.after = 0;
}

/* Renewals move deadlines away, and leave an alarm that comes early and does nothing. */
void weft__front_set_lease_alarm(struct front *front)
{
	const struct lease *first = front->leads_since_ns ? weft__lease_first(front_state(front)) : NULL;

	if (first && (!weft_timer_is_set(&front->lease_alarm) || first->deadline_ns < front->lease_alarm.deadline_ns))
		weft_timer_set(front->worker, &front->lease_alarm, first->deadline_ns);
}

static void expire(struct front *front, const struct lease *lease)
{
	Pb__LeaseExpire expiry = PB__LEASE_EXPIRE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	expiry.lease = lease->id;
	expiry.renewals = lease->renewals;
	command.what_case = PB__COMMAND__WHAT_EXPIRE;
	command.expire = &expiry;
	(void)weft__front_propose(front, &command, NULL, NULL);
}

void weft__front_expire_leases(struct weft_timer *timer, void *user)
{
	struct front *front = user;
	uint64_t now_ns = weft_worker_now(front->worker);

	for (unsigned int i = 0; i < LEASES_A_TURN; i++) {
		const struct lease *lease = weft__lease_first(front_state(front));

		if (!front->leads_since_ns || !lease || lease->deadline_ns > now_ns) {
			weft__front_set_lease_alarm(front);
			return;
		}
		expire(front, lease);
		weft__lease_postpone(front_state(front), lease->id, now_ns + REPEAT_NS);
	}
	weft_timer_set(front->worker, timer,
		       now_ns + FRONT_MS); /* many that end together leave room for other commands */
}
