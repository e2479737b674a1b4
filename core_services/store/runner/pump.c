/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A turn of the runner: raft's actions are carried out, and the disk's news go back in.
 */
#include "runner/runner.h"

#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/param.h>

/* Of entries in a turn, so that who catches up still answers heartbeats; and as much as has come, so that no backlog grows. */
#define APPLY_MAX_BYTES (128u << 10)
/* The same in time, since a short command can be much work. */
#define APPLY_MAX_NS (2 * RUNNER_MS)
#define APPLY_NS_PER_BYTE 8u
#define ALARM_SLACK_NS (10 * RUNNER_MS)

void weft__replica_fail(struct replica *replica, const char *doing, int error)
{
	if (!replica->failed)
		weft_log(WEFT_LOG_ERROR, "member", "%s cannot go on %s: %s; %s", replica->self.name, doing,
			 weft_error_text(error),
			 error == -WEFT_EVERSION ? "others run a newer version of weft: run that here"
						 : "nothing is lost: fix that, and start it again");
	replica->failed = true;
}

int weft__replica_step(struct replica *replica, const struct raft_event *event)
{
	if (!replica->raft || replica->failed)
		return -WEFT_EUNREACHABLE;
	replica->stirred = true;
	return weft__raft_step(replica->raft, event, weft_worker_renew_now(replica->worker));
}

static int apply_command(struct replica *replica, uint64_t index, const struct raft_entry *entry, uint64_t now_ns)
{
	const struct command_head *head = (const void *)(entry + 1);
	struct pending_request *errand = NULL;
	struct state_result result;
	int rc;

	if (replica->pending.count && entry->len_bytes >= sizeof *head && head->member == replica->self.id)
		errand = weft__pending_find(&replica->pending, head->ticket);
	if (!errand || errand->queue > PENDING_PROPOSED)
		return weft__state_apply(replica->state, index, head, entry->len_bytes, now_ns, NULL);
	rc = weft__state_apply(replica->state, index, head, entry->len_bytes, now_ns, &result);
	if (rc < 0)
		return rc;
	weft__requests_applied(replica, errand, now_ns);
	weft__gather_note_answer(&replica->gather, now_ns);
	weft__pending_end(&replica->pending, errand, 0, result.data, result.len_bytes);
	return 0;
}

static __attribute__((noinline)) void apply_membership(struct replica *replica, const struct raft_entry *entry)
{
	struct raft_membership membership;

	if (weft__raft_membership_decode(entry + 1, entry->len_bytes, &membership) == 0 &&
	    weft__raft_membership_find(&membership, replica->self.id))
		replica->joining.was_admitted = true;
}

int weft__replica_apply_entry(struct replica *replica, uint64_t index, const struct raft_entry *entry, uint64_t now_ns)
{
	if (index <= replica->state_index)
		return 0;
	weft__gap_track(replica);
	replica->state_index = index;
	return entry->type == RAFT_ENTRY_COMMAND ? apply_command(replica, index, entry, now_ns) : 0;
}

static bool turn_is_over(struct replica *replica)
{
	return replica->turn_end_ns && weft_worker_renew_now(replica->worker) >= replica->turn_end_ns;
}

int weft__replica_apply(struct replica *replica, const struct raft_entries *entries, uint64_t now_ns)
{
	const struct raft_entry *entry = entries->data;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < entries->count; i++, entry = weft__raft_entry_next(entry)) {
		if (i && turn_is_over(replica)) {
			weft__raft_put_back(replica->raft, entries->count - i);
			break;
		}
		if (i % STATE_FORESEE_MAX == 0)
			weft__state_foresee(replica->state, entry, entries->count - i);
		replica->applied_term = entry->term;
		rc = weft__replica_apply_entry(replica, entries->first_index + i, entry, now_ns);
		if (entry->type == RAFT_ENTRY_MEMBERSHIP)
			apply_membership(replica, entry);
	}
	return rc;
}

static bool poll_disk(struct replica *replica)
{
	uint64_t written;
	bool changed = weft__storage_poll(replica->storage, weft_worker_now(replica->worker));

	weft__chunks_send(replica);
	replica->stirred |= changed && replica->snapshots.stage != SNAPSHOT_NONE;
	written = weft__storage_status(replica->storage)->written;
	if (written == replica->written)
		return changed;
	replica->written = written;
	weft__replica_step(replica, &(struct raft_event){RAFT_WRITTEN, .number = written});
	return true;
}

/* A command is applied in one go, which may take longer than the others wait. */
static void pulse(void *user)
{
	struct replica *replica = user;
	uint64_t now_ns = weft_worker_renew_now(replica->worker);
	struct raft_action action;
	char sentence[512]; /* may become the command's result, which must be the same on all members */

	if (now_ns < replica->pulse_ns)
		return;
	replica->pulse_ns = now_ns + replica->raft_opts.heartbeat_ns;
	snprintf(sentence, sizeof sentence, "%s", weft_last_error());
	for (unsigned int cursor = 0; weft__raft_next_pulse(replica->raft, &cursor, &action);)
		weft__post_pulse(replica, &action);
	weft_set_error(WEFT_EINVAL, "%s", sentence);
}

static void apply(struct replica *replica, const struct raft_entries *entries)
{
	uint64_t now_ns;
	int rc;

	/* The disk works meanwhile. */
	replica->stirred |= weft__storage_poll(replica->storage, weft_worker_now(replica->worker));
	now_ns = weft_worker_renew_now(replica->worker);
	replica->pulse_ns = now_ns + replica->raft_opts.heartbeat_ns;
	weft__state_set_pulse(replica->state, pulse, replica);
	rc = weft__replica_apply(replica, entries, now_ns);
	if (rc < 0)
		weft__replica_fail(replica, "applying its log", rc);
	replica->snapshots.replay_ns += weft_worker_renew_now(replica->worker) - now_ns;
}

static void act(struct replica *replica, const struct raft_action *action)
{
	int rc;

	switch (action->type) {
	case RAFT_SEND:
		weft__post_send(replica, action);
		break;
	case RAFT_SEND_CHUNK:
		weft__chunks_fetch(replica, action);
		break;
	case RAFT_WRITE:
		rc = weft__storage_write(replica->storage, &action->write);
		if (rc < 0)
			weft__replica_fail(replica, "writing its log", rc);
		break;
	case RAFT_APPLY:
		apply(replica, &action->entries);
		break;
	case RAFT_READABLE:
		weft__requests_readable(replica, action->number);
		break;
	case RAFT_CHANGED:
		weft__review_soon(replica);
		break;
	case RAFT_TAKE_SNAPSHOT:
	case RAFT_STORE_CHUNK:
	case RAFT_INSTALL:
	case RAFT_DISCARD:
		weft__snapshots_act(replica, action);
		break;
	}
}

static void take_actions(struct replica *replica)
{
	struct raft_action action;
	size_t applied_bytes = 0, max_bytes = APPLY_MAX_BYTES + replica->received_bytes;
	bool enough = false;

	replica->turn_end_ns = weft_worker_now(replica->worker) + APPLY_MAX_NS +
			       APPLY_NS_PER_BYTE * replica->received_bytes;
	while (!replica->failed && !enough) {
		if (weft__raft_next(replica->raft, &action)) {
			applied_bytes += action.type == RAFT_APPLY ? action.entries.len_bytes : 0;
			act(replica, &action);
			enough = action.type == RAFT_APPLY &&
				 (applied_bytes >= max_bytes ||
				  weft_worker_now(replica->worker) >= replica->turn_end_ns);
		} else if (!poll_disk(replica)) {
			break;
		}
	}
	replica->stirred |= enough;
	replica->received_bytes = 0;
	weft__review_status(replica, weft_worker_now(replica->worker));
	if (applied_bytes)
		weft__front_applied(replica->front);
}

/* Deadlines mostly move away: an alarm that comes too early costs less than moving it each time. */
static void advance_alarm(struct replica *replica, uint64_t deadline_ns)
{
	if (deadline_ns < (weft_timer_is_set(&replica->alarm) ? replica->alarm.deadline_ns : WEFT_NEVER))
		weft_timer_set(replica->worker, &replica->alarm, deadline_ns);
}

/* A deadline that has moved far is followed, or an idle member would wake for nothing. */
static void set_alarm(struct replica *replica)
{
	uint64_t deadline_ns = MIN(weft__storage_status(replica->storage)->deadline_ns,
				   replica->raft ? weft__raft_deadline(replica->raft) : WEFT_NEVER);

	deadline_ns = MIN(deadline_ns, replica->mirroring.deadline_ns ?: WEFT_NEVER);
	deadline_ns = MIN(deadline_ns, replica->gather.deadline_ns ?: WEFT_NEVER);
	if (weft_timer_is_set(&replica->alarm) && deadline_ns > replica->alarm.deadline_ns + ALARM_SLACK_NS)
		weft_timer_cancel(replica->worker, &replica->alarm);
	advance_alarm(replica, deadline_ns);
}

static unsigned int pump(void *user)
{
	struct replica *replica = user;
	uint64_t now_ns;

	if (replica->failed)
		return 0;
	if (!poll_disk(replica) && !replica->stirred) {
		advance_alarm(replica, weft__storage_status(replica->storage)->deadline_ns);
		return 0;
	}
	now_ns = weft_worker_renew_now(replica->worker);
	if (replica->raft && now_ns >= weft__raft_deadline(replica->raft))
		weft__replica_step(replica, &(struct raft_event){.type = RAFT_TICK});
	replica->stirred = false;
	if (weft__snapshots_poll(replica))
		replica->stirred = true;
	weft__requests_feed(replica);
	/* A mirror's status follows from its poll; a root's poll follows from its status. */
	if (replica->mirroring.is_mirror)
		weft__mirroring_poll(replica);
	if (replica->raft)
		take_actions(replica);
	if (replica->raft && !replica->mirroring.is_mirror && !replica->failed)
		weft__mirroring_poll(replica);
	set_alarm(replica);
	return 1;
}

static void stir(struct weft_timer *timer, void *user)
{
	(void)timer;
	((struct replica *)user)->stirred = true;
}

/* The disk's descriptor and the alarm wake the worker as they are. */
static void arm(void *user)
{
	(void)user;
}

int weft__pump_start(struct replica *replica)
{
	uint64_t now_ns = weft_worker_renew_now(replica->worker);
	int rc = replica->raft ? weft__raft_start(replica->raft, NULL, now_ns) : 0;

	replica->disk = (struct weft_fd_watch){weft__storage_fd(replica->storage), EPOLLIN | EPOLLET, .lazy = true};
	if (rc == 0 && replica->disk.fd >= 0)
		rc = weft_worker_add_fd(replica->worker, &replica->disk);
	if (rc < 0)
		return rc;
	weft__founding_init(&replica->joining.founding, replica->self.id, replica->opts.founders, now_ns);
	replica->joining.began_ns = replica->joining.settled_ns = now_ns;
	weft_timer_init(&replica->alarm, stir, replica);
	weft_timer_init(&replica->review, weft__review, replica);
	replica->poller = (struct weft_poller){.poll = pump, .arm = arm, .user = replica};
	weft_worker_add_poller(replica->worker, &replica->poller);
	replica->stirred = true;
	weft__joining_hurry(replica);
	return 0;
}

void weft__pump_stop(struct replica *replica)
{
	if (!replica->poller.poll)
		return;
	weft_timer_cancel(replica->worker, &replica->alarm);
	weft_timer_cancel(replica->worker, &replica->review);
	weft_worker_remove_poller(replica->worker, &replica->poller);
	if (replica->disk.fd >= 0)
		weft_worker_remove_fd(replica->worker, &replica->disk);
}
