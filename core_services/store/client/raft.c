/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What operators ask of the group (weft/raft.h): each names a goal, and is repeated until the member says that it is reached.
 */
#include "client/client.h"
#include "wire/admin.pb-c.h"
#include "wire/scratch.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/raft.h>

#define PAUSE_NS UINT64_C(5000000)
#define ANSWER_MAX_BYTES (1u << 20)

/* What weft_raft_status gives, in one allocation. */
struct full_status {
	struct weft_raft_status status;
	struct weft_raft_storage storage;
	struct weft_raft_mirrors mirrors;
	bool is_ready;
	struct weft_raft_member members[]; /* then the mirrors, a pointer to each one's parent, and those names */
};

const char *weft_raft_health_name(enum weft_raft_health health)
{
	static const char *const names[] = {
		[WEFT_RAFT_WELL] = "well",           [WEFT_RAFT_DISK_SLOW] = "disk slow",
		[WEFT_RAFT_DISK_FULL] = "disk full", [WEFT_RAFT_DISK_FAILING] = "disk failing",
		[WEFT_RAFT_DRAINING] = "draining",   [WEFT_RAFT_LAGGING] = "lagging",
		[WEFT_RAFT_RESTORING] = "restoring", [WEFT_RAFT_SILENT] = "silent",
		[WEFT_RAFT_UNKNOWN] = "unknown",     [WEFT_RAFT_STARTING] = "starting",
	};

	return (unsigned int)health <= WEFT_RAFT_STARTING ? names[health] : "unknown";
}

/* These texts end on terminals. */
static void copy_text(char *to, size_t size_bytes, const char *from)
{
	for (; *from && --size_bytes; from++)
		*to++ = (char)(*from >= ' ' && *from <= '~' ? *from : '?');
	*to = 0;
}

static void take_member(const Pb__MemberStatus *member, struct weft_raft_member *out)
{
	*out = (struct weft_raft_member){
		.id = member->id,
		.role = member->role && member->role < WEFT_MEMBER_CLIENT ? member->role : WEFT_MEMBER_CLIENT,
		.priority = member->priority,
		.durable = member->durable,
		.health = member->health <= WEFT_RAFT_STARTING ? member->health : WEFT_RAFT_UNKNOWN,
		.match_index = member->match_index,
		.silent_ns = member->silent_ns,
		.snapshot_sent_bytes = member->snapshot_sent_bytes,
	};
	copy_text(out->name, sizeof out->name, member->name);
	copy_text(out->address, sizeof out->address, member->address);
}

static int by_name(const void *a, const void *b)
{
	return strverscmp(((const struct weft_raft_member *)a)->name, ((const struct weft_raft_member *)b)->name);
}

static int by_status_name(const void *a, const void *b)
{
	return strverscmp((*(Pb__MemberStatus *const *)a)->name, (*(Pb__MemberStatus *const *)b)->name);
}

static void take_mirrors(const Pb__AdminAnswer *answer, struct full_status *full)
{
	struct weft_raft_member *members = full->members + answer->n_members;
	const char **parents = (const char **)(members + answer->n_mirrors);
	char *name = (char *)(parents + answer->n_mirrors);

	full->mirrors = (struct weft_raft_mirrors){
		.size = sizeof full->mirrors,
		.is_mirror = answer->own->is_mirror,
		.total = answer->mirror_total,
		.unwell = answer->mirrors_unwell,
		.count = (unsigned int)answer->n_mirrors,
		.members = members,
		.parents = parents,
	};
	copy_text(full->mirrors.parent, sizeof full->mirrors.parent, answer->own->parent);
	if (answer->n_mirrors)
		qsort(answer->mirrors, answer->n_mirrors, sizeof(Pb__MemberStatus *), by_status_name);
	for (size_t i = 0; i < answer->n_mirrors; i++, name += WEFT_NAME_MAX + 1) {
		take_member(answer->mirrors[i], &members[i]);
		members[i].role = WEFT_MEMBER_MIRROR;
		copy_text(name, WEFT_NAME_MAX + 1, answer->mirrors[i]->parent);
		parents[i] = name;
	}
}

static int take_status(const Pb__AdminAnswer *answer, struct weft_raft_status **out)
{
	size_t mirror_bytes = sizeof(struct weft_raft_member) + sizeof(char *) + WEFT_NAME_MAX + 1;
	struct full_status *full = malloc(sizeof *full + answer->n_members * sizeof *full->members +
					  answer->n_mirrors * mirror_bytes);
	const Pb__OwnStatus *own = answer->own;
	struct weft_raft_status *status;

	if (!full)
		return weft_set_error(WEFT_ENOMEM, "no memory for the status of a cluster");
	full->storage = (struct weft_raft_storage){
		.size = sizeof full->storage,
		.used_bytes = own->used_bytes,
		.quota_bytes = own->quota_bytes,
		.quota_full = own->quota_full,
	};
	copy_text(full->storage.disk_error, sizeof full->storage.disk_error, own->disk_error);
	full->is_ready = own->phase == WEFT_MEMBER_SERVING && !own->is_starting;
	status = &full->status;
	*status = (struct weft_raft_status){
		.group = own->group,
		.phase = own->phase < WEFT_MEMBER_FAILED ? own->phase : WEFT_MEMBER_FAILED,
		.term = own->term,
		.last_index = own->last_index,
		.durable_index = own->durable_index,
		.commit_index = own->commit_index,
		.applied_index = own->applied_index,
		.snapshot_index = own->snapshot_index,
		.revision = own->revision,
		.log_bytes = own->log_bytes,
		.sync_ns = own->sync_ns,
		.pending = own->pending,
		.shed = own->shed,
		.refused = own->refused,
		.quiet = own->quiet,
		.member_count = (unsigned int)answer->n_members,
		.members = full->members,
	};
	copy_text(status->cluster, sizeof status->cluster, own->cluster);
	copy_text(status->name, sizeof status->name, own->name);
	copy_text(status->leader, sizeof status->leader, own->leader);
	copy_text(status->hindrance, sizeof status->hindrance, own->hindrance);
	for (size_t i = 0; i < answer->n_members; i++)
		take_member(answer->members[i], &status->members[i]);
	qsort(status->members, status->member_count, sizeof *status->members, by_name);
	take_mirrors(answer, full);
	*out = status;
	return 0;
}

int weft__client_admin_answer(const void *data, size_t len_bytes, struct weft_raft_status **out)
{
	const Pb__AdminAnswer *answer;
	struct scratch scratch;
	char sentence[512];
	int rc = weft__scratch_open(&scratch, ANSWER_MAX_BYTES);

	if (rc < 0)
		return rc;
	answer = pb__admin_answer__unpack(&scratch.allocator, len_bytes, data);
	if (!answer || !answer->own || answer->error > INT16_MAX) {
		rc = weft_set_error(WEFT_EPROTO, "the member's answer is malformed");
	} else if (answer->error) {
		copy_text(sentence, sizeof sentence, answer->sentence);
		rc = weft_set_error((int)answer->error, "%s", sentence);
	} else if (out) {
		rc = take_status(answer, out);
	}
	weft__scratch_close(&scratch);
	return rc;
}

/* false: the deadline would pass. */
static bool pause_before(struct weft_control *control, uint64_t deadline_ns)
{
	uint64_t until_ns = weft_clock_now(weft_clock_real()) + PAUSE_NS;

	while (until_ns < deadline_ns && weft_clock_now(weft_clock_real()) < until_ns)
		weft_worker_turn(weft_control_worker(control), until_ns);
	return until_ns < deadline_ns;
}

static int reach(struct weft_control *control, const Pb__Admin *admin, uint64_t deadline_ns,
		 struct weft_raft_status **out)
{
	uint8_t packed[WEFT_NAME_MAX + 64];
	char awaited[400] = "";
	size_t answer_bytes;
	void *answer;
	int rc;

	if (strlen(admin->name) > WEFT_NAME_MAX)
		return weft_set_error(WEFT_EINVAL, "\"%.70s\" is too long for the name of a member", admin->name);
	do {
		rc = weft__client_admin(control, packed, pb__admin__pack(admin, packed), deadline_ns, &answer,
					&answer_bytes);
		if (rc == -WEFT_ETIMEDOUT && awaited[0])
			break;
		if (rc == 0) {
			rc = weft__client_admin_answer(answer, answer_bytes, out);
			free(answer);
		}
		if (rc != -WEFT_EAGAIN)
			return rc;
		snprintf(awaited, sizeof awaited, "%s", weft_last_error());
	} while (pause_before(control, deadline_ns));
	return weft_set_error(WEFT_ETIMEDOUT, "not done in time: %s", awaited);
}

int weft_raft_status(struct weft_control *control, uint64_t deadline_ns, struct weft_raft_status **out)
{
	Pb__Admin admin = PB__ADMIN__INIT;

	admin.lists_mirrors = true;
	return reach(control, &admin, deadline_ns, out);
}

bool weft_raft_status_is_ready(const struct weft_raft_status *status)
{
	return ((const struct full_status *)status)->is_ready;
}

const struct weft_raft_storage *weft_raft_status_storage(const struct weft_raft_status *status)
{
	return &((const struct full_status *)status)->storage;
}

const struct weft_raft_mirrors *weft_raft_status_mirrors(const struct weft_raft_status *status)
{
	return &((const struct full_status *)status)->mirrors;
}

void weft_raft_status_free(struct weft_raft_status **status)
{
	free(*status);
	*status = NULL;
}

/* Of that member or, for NULL, of the leader, as they are now: a goal must not move while it is asked for again. */
static int find_id(struct weft_control *control, const char *name, uint64_t deadline_ns, uint64_t *id)
{
	struct weft_raft_status *status = NULL;
	int rc = weft_control_sync(control, deadline_ns);

	if (rc == 0)
		rc = weft_raft_status(control, deadline_ns, &status);
	for (unsigned int i = 0; status && i < status->member_count; i++)
		if (strcmp(status->members[i].name, name ? name : status->leader) == 0)
			*id = status->members[i].id;
	for (unsigned int i = 0; status && name && !*id && i < weft_raft_status_mirrors(status)->count; i++)
		if (strcmp(weft_raft_status_mirrors(status)->members[i].name, name) == 0)
			rc = weft_set_error(
				WEFT_EINVAL,
				"%s is a mirror, outside Raft: remove it with `weft leave`, or stop its weftd if it was set up by hand; `weft raft add` moves it into Raft",
				name);
	weft_raft_status_free(&status);
	if (rc == 0 && name && !*id)
		return weft_set_error(WEFT_ENOENT, "no member is named %.70s: `weft raft status` lists them", name);
	return rc;
}

int weft_raft_transfer(struct weft_control *control, const char *name, uint64_t deadline_ns)
{
	Pb__Admin admin = PB__ADMIN__INIT;
	int rc = find_id(control, name, deadline_ns, &admin.id);

	admin.what = PB__ADMIN__WHAT__TRANSFER;
	if (name)
		admin.name = (char *)name;
	return rc < 0 ? rc : reach(control, &admin, deadline_ns, NULL);
}

int weft_raft_add(struct weft_control *control, const char *name, enum weft_member_role role, uint64_t deadline_ns)
{
	Pb__Admin admin = PB__ADMIN__INIT;

	if (!name)
		return weft_set_error(WEFT_EINVAL, "which member is to be added?");
	admin.what = PB__ADMIN__WHAT__ADD;
	admin.name = (char *)name;
	admin.role = role;
	return reach(control, &admin, deadline_ns, NULL);
}

int weft_raft_remove(struct weft_control *control, const char *name, uint64_t deadline_ns)
{
	Pb__Admin admin = PB__ADMIN__INIT;
	int rc = find_id(control, name ? name : "", deadline_ns, &admin.id);

	admin.what = PB__ADMIN__WHAT__REMOVE;
	return rc < 0 ? rc : reach(control, &admin, deadline_ns, NULL);
}

int weft_raft_snapshot(struct weft_control *control, uint64_t deadline_ns)
{
	struct weft_raft_status *status = NULL;
	Pb__Admin admin = PB__ADMIN__INIT;
	int rc = weft_raft_status(control, deadline_ns, &status);

	if (!status)
		return rc;
	admin.what = PB__ADMIN__WHAT__SNAPSHOT;
	admin.index = status->applied_index;
	weft_raft_status_free(&status);
	return reach(control, &admin, deadline_ns, NULL);
}
