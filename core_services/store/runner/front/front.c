/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The front's life, its turns, and what the replica tells it.
 */
#include "runner/front/front_private.h"
#include "state/lease.h"

#include <stdlib.h>
#include <sys/param.h>
#include <time.h>
#include <weft/assert.h>
#include <weft/log.h>
#include <weft/problem.h>

#define SCRATCH_BYTES (8u << 20)
#define TICK_NS (100 * FRONT_MS)
#define IDLE_TICK_NS (250 * FRONT_MS) /* without clients; the period of the review */
#define VOUCH_NS (1000 * FRONT_MS)    /* for so long readers believe a member that has stopped */
#define TURN_NS 100000                /* after which further guests wait, and raft has its turn */

int weft__front_propose(struct front *front, const Pb__Command *command, replica_done_fn *done, void *user)
{
	uint8_t packed[512];

	WEFT_ASSERT(pb__command__get_packed_size(command) <= sizeof packed);
	return weft__replica_propose(front->replica, packed, pb__command__pack(command, packed), done, user);
}

void weft__front_complain(struct front *front, const struct ucred *who, const char *why)
{
	uint64_t now_ns = weft_worker_now(front->worker);

	if (front->complained_ns && now_ns < front->complained_ns + 1000 * FRONT_MS)
		return;
	front->complained_ns = now_ns;
	weft_log(WEFT_LOG_WARN, "front", "turned away pid %d uid %u: %s", who->pid, who->uid, why);
	weft_problem_raise(WEFT_PROBLEM_WARNING, "weftd", "admission", WEFT_PROBLEM_RECENT_NS,
			   "has turned away user %u: %s", who->uid, why);
}

static void vouch(struct front *front)
{
	struct timespec now;
	uint64_t until_ns = 0, end_ns = weft__replica_lease_end_ns(front->replica);

	/* The readers' clock is read first, so that a pause here cannot extend the time. */
	if (clock_gettime(CLOCK_MONOTONIC, &now) == 0 && weft__replica_is_current(front->replica) &&
	    weft_worker_renew_now(front->worker) < end_ns)
		until_ns = (uint64_t)now.tv_sec * 1000 * FRONT_MS + (uint64_t)now.tv_nsec +
			   MIN(VOUCH_NS, end_ns - weft_worker_now(front->worker));
	weft__state_vouch(front_state(front), until_ns);
	front->valid_until_ns = until_ns;
	weft__user_views_vouch(front);
}

/* Also when their Welcome is true no longer: they come again, as after a death, and so need no second way to catch up. */
static void dismiss_all(struct front *front)
{
	WEFT_LIST_FOR_EACH(at, &front->guests)
		weft__guest_dismiss(WEFT_CONTAINER_OF(at, struct guest, link));
}

static unsigned int turn(void *user)
{
	struct front *front = user;
	struct weft_list *link;
	uint64_t end_ns;

	if (!front->unmatched && weft_list_empty(&front->stirred))
		return 0;
	end_ns = weft_worker_renew_now(front->worker) + TURN_NS;
	if (front->unmatched)
		weft__feeds_match(front);
	while ((link = weft_list_pop_front(&front->stirred))) {
		weft__guest_serve(WEFT_CONTAINER_OF(link, struct guest, in_stirred));
		if (weft_worker_renew_now(front->worker) > end_ns)
			break;
	}
	return 1;
}

/* Whatever stirs the front has woken the worker. */
static void arm(void *user)
{
	(void)user;
}

static void tick(struct weft_timer *timer, void *user)
{
	struct front *front = user;
	uint64_t now_ns = weft_worker_now(front->worker);
	uint64_t tick_ns = weft_list_empty(&front->guests) ? IDLE_TICK_NS : TICK_NS;

	vouch(front);
	weft__front_door_resume(front);
	weft__front_restore_socket(front, now_ns);
	weft__credentials_check(front);
	weft__backup_check(front, now_ns);
	weft__feeds_reassure(front);
	weft__front_sweep(front, now_ns);
	weft_timer_set(front->worker, timer, now_ns - now_ns % tick_ns + tick_ns); /* aligned, to share a wake-up */
}

static void stir_all(struct weft_timer *timer, void *user)
{
	struct front *front = user;

	(void)timer;
	WEFT_LIST_FOR_EACH(at, &front->guests)
		guest_stir(WEFT_CONTAINER_OF(at, struct guest, link));
}

static bool user_of(const struct probes *probes, uint64_t session, uint32_t *uid)
{
	struct front *front = WEFT_CONTAINER_OF(probes, struct front, probes);

	WEFT_LIST_FOR_EACH(at, &front->guests) {
		const struct guest *guest = WEFT_CONTAINER_OF(at, struct guest, link);

		if (guest->session == session) {
			*uid = guest->who.uid;
			return true;
		}
	}
	return false;
}

static void start(struct front *front)
{
	weft_list_init(&front->guests);
	weft_list_init(&front->stirred);
	weft_list_init(&front->user_views);
	weft_list_init(&front->worker_interests);
	weft_list_init(&front->sweep.orphans);
	weft_timer_init(&front->tick, tick, front);
	weft_timer_init(&front->memory_wait, stir_all, front);
	weft_timer_init(&front->lease_alarm, weft__front_expire_leases, front);
	weft_timer_set(front->worker, &front->tick, 0);
	front->poller = (struct weft_poller){.poll = turn, .arm = arm, .user = front};
	weft_worker_add_poller(front->worker, &front->poller);
	weft__probes_open(&front->probes, front->replica, front->node);
	front->probes.user_of = user_of;
	front->probes.needs_peer_id = front->opts->node->members_only;
	weft__credentials_open(front);
	weft__front_changed(front);
}

int weft__front_open(struct replica *replica, struct weft_node *node, const struct weft_member_opts *opts,
		     struct front **out)
{
	struct front *front = calloc(1, sizeof *front);
	int rc;

	if (!front)
		return weft_set_error(WEFT_ENOMEM, "no memory to serve processes");
	front->replica = replica;
	front->node = node;
	front->worker = weft_node_worker(node, 0);
	front->opts = opts;
	rc = weft__scratch_open(&front->scratch, SCRATCH_BYTES);
	if (rc < 0)
		goto free_front;
	rc = weft__doors_init(&front->doors, opts->cluster, opts->node->runtime_dir, opts->node->allowed_uids,
			      opts->node->allowed_uid_count);
	if (rc == 0)
		rc = weft__front_door_open(front);
	if (rc < 0)
		goto fini_doors;
	start(front);
	*out = front;
	return 0;
fini_doors:
	weft__doors_fini(&front->doors);
	weft__scratch_close(&front->scratch);
free_front:
	free(front);
	return rc;
}

void weft__front_drain(struct front *front)
{
	weft__front_door_shut(front);
	dismiss_all(front);
}

void weft__front_close(struct front **front_ptr)
{
	struct front *front = *front_ptr;

	if (!front)
		return;
	*front_ptr = NULL;
	weft__front_drain(front);
	weft__probes_close(&front->probes);
	weft__front_sweep_reset(front);
	weft_timer_cancel(front->worker, &front->tick);
	weft_timer_cancel(front->worker, &front->memory_wait);
	weft_timer_cancel(front->worker, &front->lease_alarm);
	weft_worker_remove_poller(front->worker, &front->poller);
	for (struct front_ticket *ticket = front->free_tickets, *next; ticket; ticket = next) {
		next = ticket->next_free;
		free(ticket);
	}
	weft__doors_fini(&front->doors);
	weft__scratch_close(&front->scratch);
	free(front);
}

void weft__front_applied(struct front *front)
{
	weft__user_views_update(front);
	front->unmatched = front->interest_count > 0;
	weft__front_check_sessions(front);
	weft__probes_applied(&front->probes);
	weft__front_set_lease_alarm(front);
}

void weft__front_replaced(struct front *front)
{
	dismiss_all(front);
	weft__front_sweep_reset(front);
	weft__probes_replaced(&front->probes);
	front->sessions_generation = weft__sessions_generation(front_state(front));
	vouch(front);
}

void weft__front_changed(struct front *front)
{
	if (front->group != weft__replica_group(front->replica)) {
		front->group = weft__replica_group(front->replica);
		dismiss_all(front);
	}
	if (!weft__replica_leads(front->replica)) {
		front->leads_since_ns = 0;
	} else if (!front->leads_since_ns) {
		front->leads_since_ns = weft_worker_renew_now(front->worker);
		weft__leases_restart(front_state(front), front->leads_since_ns);
		weft__front_set_lease_alarm(front);
	}
	vouch(front);
}
