/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Participants register under the barrier's name. The last of a round writes its token to a configuration key, the mark, which
 * releases everyone up to that token in one step. Tokens only grow, so the key can go once these participants have left.
 * The next round opens only after that, so that each participant reads the mark of its own round.
 */
#include "coordination/counters.h"

#include <stdio.h>
#include <string.h>
#include <weft/barrier.h>
#include <weft/clock.h>
#include <weft/config.h>

#define RECHECK_NS UINT64_C(50000000) /* nothing wakes the worker when its member is current again */
#define LEAVE_NS UINT64_C(1000000000) /* to wait for the clean-up after a round */

struct barrier {
	struct weft_control *control;
	struct weft_instance self;
	unsigned int count;
	uint64_t deadline_ns;

	/* as read last */
	uint64_t mark, mark_revision; /* 0: there is no key */
	uint64_t tokens[WEFT_INSTANCES_MAX];
	unsigned int present, released; /* the released are the first of those present */
};

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* The mark first: a later change of it then fails the compare of whoever acts on this reading. */
static int read_state(struct barrier *barrier)
{
	static const struct weft_filter everyone = {.tolerated = WEFT_ANY_CONDITION};
	struct weft_config_entry entry;
	int rc = weft_config_get(barrier->control, WEFT_BARRIER_NAMESPACE, barrier->self.name, WEFT_CONFIG_LOCAL, NULL,
				 0, &entry);

	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	if (rc == 0 && entry.value.type != WEFT_VALUE_INTEGER)
		return weft_set_error(WEFT_EPROTO,
				      "key %s of namespace " WEFT_BARRIER_NAMESPACE " is not a number: delete it",
				      barrier->self.name);
	barrier->mark = rc == 0 ? (uint64_t)entry.value.integer : 0;
	barrier->mark_revision = rc == 0 ? entry.revision : 0;
	rc = weft_registry_tokens(barrier->control, barrier->self.name, &everyone, barrier->tokens, &barrier->present);
	barrier->released = 0;
	while (rc == 0 && barrier->released < barrier->present && barrier->tokens[barrier->released] <= barrier->mark)
		barrier->released++;
	return rc;
}

static int change_mark(struct barrier *barrier, enum weft_config_action action, uint64_t deadline_ns)
{
	const struct weft_config_compare unchanged = {.test = WEFT_CONFIG_IF_REVISION,
						      .path = barrier->self.name,
						      .revision = barrier->mark_revision};
	struct weft_config_op op = {.action = action, .path = barrier->self.name};
	const struct weft_config_txn txn = {
		.ns = WEFT_BARRIER_NAMESPACE, .compares = &unchanged, .compare_count = 1, .ops = &op, .op_count = 1};

	if (action == WEFT_CONFIG_SET)
		op.value = weft_value_integer((int64_t)barrier->self.token);
	return weft_config_commit(barrier->control, &txn, deadline_ns, NULL);
}

/* 0 when this participant is released, -WEFT_EAGAIN or -WEFT_ESTALE while it waits. */
static int advance(struct barrier *barrier)
{
	struct weft_instance first;
	unsigned int position = 0;
	int rc = read_state(barrier);

	if (rc < 0)
		return rc;
	while (position < barrier->present && barrier->tokens[position] != barrier->self.token)
		position++;
	if (position == barrier->present)
		return weft_set_error(WEFT_EEXPIRED, "the session ended while it waited at %s", barrier->self.name);
	if (position < barrier->released)
		return 0;
	rc = weft_registry_get(barrier->control, barrier->self.name, barrier->tokens[barrier->released], &first);
	if (rc < 0)
		return rc == -WEFT_ENOENT ? -WEFT_EAGAIN : rc;
	if (strcmp(first.capabilities, barrier->self.capabilities) != 0)
		return weft_set_error(
			WEFT_ECONFLICT,
			"%s is used for something else, or with another count, by %s (pid %u at member %s)", first.name,
			first.program, first.pid, first.member);
	if (position - barrier->released + 1 != barrier->count || barrier->released)
		return -WEFT_EAGAIN;
	rc = change_mark(barrier, WEFT_CONFIG_SET, barrier->deadline_ns);
	if (rc == 0)
		barrier->mark = barrier->self.token;
	return rc == -WEFT_ECONFLICT || rc == -WEFT_EBUSY ? -WEFT_EAGAIN : rc;
}

/* The watches only wake the worker. */
static void on_registry(enum weft_registry_event event, const struct weft_instance *instance, uint64_t revision,
			void *user)
{
	(void)event, (void)instance, (void)revision, (void)user;
}

static void on_mark(int status, const struct weft_config_change *change, void *user)
{
	(void)change;
	if (status == -WEFT_EACCES)
		*(bool *)user = true;
}

static int await_release(struct barrier *barrier)
{
	struct weft_registry_watch *participants = NULL;
	struct weft_config_watch *mark = NULL;
	bool is_denied = false;
	int rc = weft_registry_watch(barrier->control, barrier->self.name, on_registry, NULL, &participants);

	if (rc == 0)
		rc = weft_config_watch(barrier->control, WEFT_BARRIER_NAMESPACE, barrier->self.name, 0, on_mark,
				       &is_denied, &mark);
	while (rc == 0 && ((rc = advance(barrier)) == -WEFT_EAGAIN || rc == -WEFT_ESTALE)) {
		uint64_t now = now_ns();

		if (is_denied) {
			rc = weft_set_error(WEFT_EACCES,
					    "a barrier needs write access to config:" WEFT_BARRIER_NAMESPACE);
		} else if (now >= barrier->deadline_ns) {
			rc = weft_set_error(
				WEFT_ETIMEDOUT,
				"%s did not open in time: %u of %u had arrived, and %u had not left the round before",
				barrier->self.name, barrier->present - barrier->released, barrier->count,
				barrier->released);
		} else {
			weft_worker_turn(weft_control_worker(barrier->control), now + RECHECK_NS < barrier->deadline_ns
											? now + RECHECK_NS
											: barrier->deadline_ns);
			rc = 0;
		}
	}
	weft_config_watch_close(&mark);
	weft_registry_watch_close(&participants);
	return rc;
}

/* A mark that is left behind does no harm, so failures do not matter here. */
static void leave(struct barrier *barrier)
{
	uint64_t deadline_ns = now_ns() + LEAVE_NS;

	if (weft_registry_unregister(barrier->control, barrier->self.name, deadline_ns) == 0 &&
	    read_state(barrier) == 0 && barrier->mark && !barrier->present)
		(void)change_mark(barrier, WEFT_CONFIG_DELETE, deadline_ns);
}

int weft_barrier_wait(struct weft_control *control, const char *name, unsigned int count, uint64_t deadline_ns,
		      uint64_t *round)
{
	struct barrier barrier = {.control = control, .count = count, .deadline_ns = deadline_ns};
	struct weft_register_opts opts;
	char kind[40], error[512];
	int rc;

	if (!count || count > WEFT_INSTANCES_MAX)
		return weft_set_error(WEFT_EINVAL, "the count is %u, and must be from 1 to %u", count,
				      WEFT_INSTANCES_MAX);
	weft__coordination_counters_open();
	snprintf(kind, sizeof kind, "weft.barrier,count=%u", count);
	weft_register_opts_init(&opts, sizeof opts);
	opts.new_instance = true;
	opts.peer = "";
	opts.capabilities = kind;
	rc = weft_registry_register(control, name, &opts, deadline_ns, &barrier.self);
	if (rc < 0)
		return rc;
	rc = await_release(&barrier);
	if (rc == 0 && round)
		*round = barrier.mark;
	weft__coordination_count(COUNTER_BARRIER_PASSES, rc == 0);
	snprintf(error, sizeof error, "%s", weft_last_error());
	leave(&barrier);
	return rc < 0 ? weft_set_error(-rc, "%s", error) : 0;
}
