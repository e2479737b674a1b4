/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/membership.h"

#include <inttypes.h>
#include <stdlib.h>
#include <weft/log.h>
#include <weft/registry.h>
#include <weft_internal/upgrade.h>

#define JOIN_NS (5 * REPLAY_SECOND_NS)
#define REVIEW_NS (REPLAY_SECOND_NS / 4)

/* Returns 1 if this recorder was missing from the list. */
static int join(struct recorder_membership *membership, unsigned int copies, bool may_create, uint64_t timeout_ns)
{
	bool is_added = false;
	const struct recording_change change = {membership->name,
						membership->pattern,
						copies ?: 1,
						may_create,
						.joining = membership->recorder,
						.checks_copies = copies,
						.is_disk_failing = membership->is_disk_failing,
						.is_registered = membership->registration != REGISTRATION_DENIED,
						.log = membership->log,
						.is_added = &is_added};

	return weft__recording_change(membership->control, &change, replay_now() + timeout_ns) ?: is_added;
}

static void on_registered(int status, const struct weft_instance *instance, void *user)
{
	struct recorder_membership *membership = user;

	(void)instance;
	membership->registration = status == 0              ? REGISTERED
				   : status == -WEFT_EACCES ? REGISTRATION_DENIED
							    : UNREGISTERED;
	if (status == -WEFT_EACCES)
		weft_log(WEFT_LOG_WARN, "fallback", "`weft status` will not notice if this recorder stops: %s",
			 weft_last_error());
}

static void register_name(struct recorder_membership *membership)
{
	struct weft_register_opts opts;
	char name[RECORDER_NAME_BYTES];
	int rc;

	weft_register_opts_init(&opts, sizeof opts);
	opts.peer = "";
	snprintf(name, sizeof name, RECORDER_NAME, membership->recorder);
	membership->registration = REGISTERING;
	rc = weft_registry_register_async(membership->control, name, &opts, WEFT_NEVER, on_registered, membership);
	if (rc < 0)
		on_registered(rc, NULL, membership);
}

static void on_event(struct weft_control *control, enum weft_control_event event, void *user)
{
	(void)control;
	((struct recorder_membership *)user)->has_other_cluster |= event == WEFT_CONTROL_OTHER_CLUSTER;
}

static int connect_to_member(struct recorder_membership *membership)
{
	struct weft_control_opts opts;
	struct weft_control *control;
	int rc;

	weft_control_opts_init(&opts, sizeof opts);
	opts.cluster = *membership->cluster ? membership->cluster : NULL;
	opts.member = *membership->member ? membership->member : NULL;
	opts.sleeps_at_once = true;
	opts.on_event = on_event;
	opts.user = membership;
	rc = weft_control_open_async(&opts, &control);
	if (rc < 0)
		return rc;
	weft__membership_close(membership);
	membership->control = control;
	membership->has_other_cluster = false;
	register_name(membership);
	return 0;
}

/* A directory that has joined before needs no leader, and must not bring back a recording that was ended. */
int weft__membership_open(struct recorder_membership *membership, const struct weft_recorder_opts *opts, bool is_new)
{
	int rc;

	snprintf(membership->name, sizeof membership->name, "%s", opts->recording);
	snprintf(membership->cluster, sizeof membership->cluster, "%s", opts->cluster ?: "");
	snprintf(membership->member, sizeof membership->member, "%s", opts->member ?: "");
	rc = connect_to_member(membership);
	if (rc < 0)
		return rc;
	rc = join(membership, opts->copies, is_new, is_new ? 2 * JOIN_NS : JOIN_NS);
	if (rc == -WEFT_ECONFLICT && !is_new && opts->copies) { /* a change of the copies must not break restarts */
		weft_log(WEFT_LOG_WARN, "fallback", "%s", weft_last_error());
		rc = join(membership, 0, false, JOIN_NS);
	}
	weft__recording_creation_init(&membership->creation, membership->name);
	if (!is_new) /* a restart waits only if the creation is unfinished, and never warns */
		membership->creation.state = CREATION_PENDING;
	if (is_new || (rc != -WEFT_ENOENT && rc != -WEFT_ETIMEDOUT))
		return rc;
	if (rc == -WEFT_ENOENT)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "the recording %s has ended, so publishers do not count this recorder", membership->name);
	else
		weft_log(WEFT_LOG_WARN, "fallback", "starts without the list of recorders: %s", weft_last_error());
	return rc == -WEFT_ENOENT;
}

void weft__membership_close(struct recorder_membership *membership)
{
	if (membership->control)
		weft_worker_take(weft_control_worker(membership->control));
	weft__recording_creation_close(&membership->creation);
	weft_control_close(&membership->control);
}

static bool is_entry_outdated(const struct recorder_membership *membership)
{
	struct weft_config_entry *entry;
	struct weft_recording_info info;
	bool is_outdated;

	if (weft_config_fetch(membership->control, RECORDINGS_NAMESPACE, membership->name, WEFT_CONFIG_LOCAL, 0,
			      &entry) < 0)
		return false;
	is_outdated = weft__recording_parse(entry, &info) && strcmp(info.pattern, membership->pattern) == 0;
	for (unsigned int i = 0; is_outdated && i < info.recorder_count; i++)
		is_outdated = info.recorders[i] != membership->recorder ||
			      info.is_disk_failing[i] != membership->is_disk_failing ||
			      info.is_down[i] != (membership->registration != REGISTRATION_DENIED);
	free(entry);
	return is_outdated;
}

/* One transaction deletes the first key and sets the second, so this order misses neither. */
static void read_confirmation(struct recorder_membership *membership)
{
	struct recording_creation *creation = &membership->creation;
	struct weft_config_entry entry;
	char buffer[4096];
	int rc = weft_config_get(membership->control, RECORDINGS_NAMESPACE, creation->path, WEFT_CONFIG_STALE, buffer,
				 sizeof buffer, &entry);
	/* The store may not have the list of unconfirmed hosts yet. */
	bool is_storing = creation->state == CREATION_PENDING && creation->hosts &&
			  weft_value_at(creation->hosts, 0).type == WEFT_VALUE_STRING;
	bool has_hosts = (rc == 0 ? entry.value.type == WEFT_VALUE_LIST || is_storing : rc != -WEFT_ENOENT) &&
			 creation->state != CREATION_COMPLETE;

	if (rc == 0 && entry.created != membership->pending_created) {
		membership->is_creating = !membership->pending_created && creation->state != CREATION_COMPLETE;
		if (!membership->is_creating) { /* it was created again */
			weft__recording_creation_close(creation);
			weft__recording_creation_init(creation, membership->name);
			creation->state = CREATION_PENDING;
		}
		membership->pending_created = entry.created;
	}
	if (creation->state == CREATION_COMPLETE || rc == -WEFT_ETRUNCATED ||
	    (rc == 0 && !recording_pending_is_new(&entry.value)))
		membership->is_creating = false;
	rc = weft_config_get(membership->control, RECORDINGS_NAMESPACE, creation->loss_path, WEFT_CONFIG_STALE, buffer,
			     sizeof buffer, &entry);
	membership->loss_revision = rc == 0 ? entry.revision : 0;
	membership->may_lack_messages = has_hosts || (rc == 0 && entry.revision != membership->noted_revision);
}

void weft__membership_settle_loss(struct recorder_membership *membership)
{
	const char *path = membership->creation.loss_path;
	const struct weft_config_compare compare = {WEFT_CONFIG_IF_REVISION, path,
						    .revision = membership->noted_revision};
	const struct weft_config_op op = {.action = WEFT_CONFIG_DELETE, .path = path};
	const struct weft_config_txn txn = {RECORDINGS_NAMESPACE, &compare, 1, &op, 1, 0};

	if (!membership->loss_revision || replay_now() < membership->settle_ns)
		return;
	membership->settle_ns = replay_now() + JOIN_NS;
	(void)weft_config_commit_async(membership->control, &txn, membership->settle_ns, NULL, NULL);
}

int weft__membership_poll(struct recorder_membership *membership)
{
	struct weft_worker *worker = weft_control_worker(membership->control);
	int rc;

	weft_worker_take(worker);
	weft_worker_turn(worker, 0);
	if (replay_now() >= membership->review_ns) {
		membership->review_ns = replay_now() + REVIEW_NS;
		if (membership->has_other_cluster) /* it was recovered, or restored from a backup */
			(void)connect_to_member(membership);
		if (membership->registration == UNREGISTERED)
			register_name(membership);
		if (is_entry_outdated(membership) && join(membership, 0, false, REVIEW_NS) < 0)
			membership->review_ns = replay_now() + JOIN_NS;
	}
	weft__recording_creation_poll(&membership->creation, membership->control);
	read_confirmation(membership);
	rc = weft__stored_config_read(membership->control, membership->name, membership->pattern, &membership->stored);
	return rc == -WEFT_EVERSION ? rc : 0;
}

bool weft__membership_relist(struct recorder_membership *membership, const struct replica_config *saved)
{
	const struct replica_config *config = &membership->stored.config;

	if (!config->version || replica_has_view(config) || config->cluster == saved->cluster ||
	    config->cluster == membership->relisted_cluster)
		return true;
	for (size_t i = 0; i < REPLICAS_MAX && saved->recorders[i]; i++) {
		const struct recording_change change = {membership->name, .copies = 1, .joining = saved->recorders[i],
							.is_absent = true, .is_registered = true};

		/* An unlisted member of the in-sync set has been forgotten. */
		if (replica_is_listed(config->recorders, change.joining) ||
		    replica_is_listed(config->view.in_sync, change.joining))
			continue;
		if (replay_now() < membership->relist_ns)
			return false;
		weft_log(
			WEFT_LOG_WARN, "fallback",
			"the restored recording %s waits for recorder %016llx: start it, or forget it while the others run",
			membership->name, (unsigned long long)change.joining);
		if (weft__recording_change(membership->control, &change, replay_now() + REPLAY_SECOND_NS) < 0) {
			weft_log(WEFT_LOG_ERROR, "recorder", "cannot change the recording %s: %s", membership->name,
				 weft_last_error());
			membership->relist_ns = replay_now() + JOIN_NS;
		}
		return false;
	}
	membership->relisted_cluster = config->cluster;
	return true;
}

static void on_swapped(int status, const struct weft_config_result *result, void *user)
{
	struct recorder_membership *membership = user;

	(void)result;
	membership->is_swapping = false;
	if (status == -WEFT_EACCES || status == -WEFT_EQUOTA)
		weft_log(WEFT_LOG_ERROR, "recorder", "cannot change the recording %s: %s", membership->name,
			 weft_last_error());
}

void weft__membership_propose(struct recorder_membership *membership, const struct replica_view *view)
{
	if (membership->is_swapping || membership->stored.config.cluster != weft__control_group(membership->control))
		return;
	membership->is_swapping = weft__stored_config_swap(membership->control, membership->name, &membership->stored,
							   view, on_swapped, membership) == 0;
}
