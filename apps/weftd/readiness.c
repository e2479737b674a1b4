/* SPDX-License-Identifier: Apache-2.0 */
#include "readiness.h"

#include "events.h"

#include <stdatomic.h>
#include <weft/log.h>
#include <weft/problem.h>

#define POLL_NS UINT64_C(5000000)
#define IDLE_POLL_NS UINT64_C(50000000)
#define ALONE_NS UINT64_C(10000000000)      /* a single voter can serve while all other hosts are down */
#define SUBSCRIBERS_NS UINT64_C(5000000000) /* one may be stopped, or never catch up */
#define PEERS_MAX 128                       /* members of Raft */

enum { JOINING, CATCHING_UP, LEARNING_INTEREST, READY };

static int catch_up(const struct readiness *readiness, bool is_serving)
{
	uint64_t peers[PEERS_MAX] = {0};
	size_t count = 0;
	const char *name;
	json_t *member;

	if (!is_serving || !*readiness->mesh || !*readiness->raft_members)
		return weft_state_service_catch_up(readiness->state, NULL, 0);
	json_object_foreach(*readiness->raft_members, name, member)
		if (count < PEERS_MAX && json_is_true(json_object_get(member, "has_overlay")) &&
		    weft_mesh_link_error(*readiness->mesh, weft_overlay_id(name)) != -WEFT_ENOENT)
			peers[count++] = weft_overlay_id(name);
	return weft_state_service_catch_up(readiness->state, peers, count);
}

static void poll_services(struct weft_timer *timer, void *user)
{
	struct readiness *readiness = user;
	struct weft_worker *worker = readiness->worker;
	uint64_t now_ns = weft_worker_now(worker);
	bool is_serving = atomic_load_explicit(&readiness->is_serving, memory_order_relaxed);
	bool lacks_interest = *readiness->bridge && weft_topic_bridge_catch_up(*readiness->bridge) < 0;
	int rc = catch_up(readiness, is_serving);
	int stage = rc == -WEFT_EAGAIN ? CATCHING_UP : JOINING;

	if (!is_serving || stage == CATCHING_UP) {
		readiness->alone_since_ns = now_ns;
	} else if (lacks_interest) {
		stage = LEARNING_INTEREST;
	} else if (rc == 0) {
		stage = READY;
	} else if (now_ns > readiness->alone_since_ns + ALONE_NS) {
		weft_log(WEFT_LOG_WARN, "weftd", "replicated data may be out of date: no other host answers");
		weft_problem_raise(WEFT_PROBLEM_WARNING, "state", "copy", WEFT_PROBLEM_RECENT_NS,
				   "may be out of date: no other host answered when weftd started");
		(void)weft_state_service_catch_up(readiness->state, (uint64_t[]){0}, 0);
		stage = READY;
	}
	atomic_store_explicit(&readiness->stage, stage, memory_order_relaxed);
	if (stage != READY)
		weft_timer_set(worker, timer, now_ns + (stage == JOINING ? IDLE_POLL_NS : POLL_NS));
}

void readiness_start(struct readiness *readiness, struct weft_worker *worker, struct weft_state_service *state,
		     struct weft_topic_bridge *const *bridge)
{
	readiness->bridge = bridge;
	readiness->worker = worker;
	readiness->state = state;
	readiness->alone_since_ns = weft_worker_renew_now(worker);
	weft_timer_init(&readiness->timer, poll_services, readiness);
	weft_timer_set(worker, &readiness->timer, 0);
}

const char *readiness_reason(struct readiness *readiness, bool is_serving)
{
	static const char *const reasons[] = {"joining the overlay", "catching up on replicated data",
					      "catching up on topic subscriptions", NULL};

	atomic_store_explicit(&readiness->is_serving, is_serving, memory_order_relaxed);
	return reasons[atomic_load_explicit(&readiness->stage, memory_order_relaxed)];
}

static void run_briefly(struct weft_worker *worker)
{
	for (uint64_t end_ns = weft_worker_now(worker) + POLL_NS; weft_worker_renew_now(worker) < end_ns;)
		weft_worker_turn(worker, end_ns);
}

static void await_subscribers(const struct readiness *readiness)
{
	struct weft_worker *worker = readiness->worker;
	uint64_t end_ns = weft_worker_renew_now(worker) + SUBSCRIBERS_NS;

	while ((*readiness->bridge && weft_topic_bridge_hand_over(*readiness->bridge) < 0) || events_hand_over() < 0) {
		if (weft_worker_now(worker) >= end_ns) {
			weft_log(WEFT_LOG_WARN, "weftd", "slow subscribers may miss the last messages or events");
			return;
		}
		run_briefly(worker);
	}
}

void readiness_hand_over(struct readiness *readiness, struct daemon_cache *cache)
{
	struct weft_worker *worker = readiness->worker;
	int rc;

	weft_timer_cancel(worker, &readiness->timer);
	while ((rc = weft_state_service_hand_over(readiness->state)) == -WEFT_EAGAIN)
		run_briefly(worker);
	if (rc < 0)
		weft_log(WEFT_LOG_WARN, "weftd", "replicated data that only this host has is lost: %s",
			 weft_last_error());
	cache_hand_over(cache);
	await_subscribers(readiness);
	atomic_store_explicit(&readiness->has_handed_over, true, memory_order_relaxed);
}

bool readiness_has_handed_over(const struct readiness *readiness)
{
	return atomic_load_explicit(&readiness->has_handed_over, memory_order_relaxed);
}
