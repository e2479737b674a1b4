/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft status` and `weft raft status`: how the cluster is, in short and with the figures of the log.
 */
#include "common/cluster.h"
#include "raft/raft.h"
#include "status/maintenance.h"
#include "status/slow_traffic.h"

#include <inttypes.h>
#include <string.h>
#include <weft/raft.h>

static const char *const phases[] = {"joining", "seeking", "serving", "draining", "drained", "failed"};

static json_t *member_json(const struct weft_raft_member *member)
{
	return json_pack("{ss so ss ss si sb ss sI sI sI}", "name", member->name, "id",
			 json_sprintf("%016" PRIx64, member->id), "address", member->address, "role",
			 weft_member_role_name(member->role), "priority", member->priority, "durable", member->durable,
			 "health", weft_raft_health_name(member->health), "match_index",
			 (json_int_t)member->match_index, "silent_ns", (json_int_t)member->silent_ns,
			 "snapshot_sent_bytes", (json_int_t)member->snapshot_sent_bytes);
}

static void add_storage_json(json_t *json, const struct weft_raft_storage *storage)
{
	json_object_update_new(json,
			       json_pack("{sI sI sb ss?}", "used_bytes", (json_int_t)storage->used_bytes, "quota_bytes",
					 (json_int_t)storage->quota_bytes, "quota_full", storage->quota_full,
					 "disk_error", storage->disk_error[0] ? storage->disk_error : NULL));
}

static void add_mirrors_json(json_t *json, const struct weft_raft_mirrors *mirrors)
{
	json_t *list = json_array();

	for (unsigned int i = 0; i < mirrors->count; i++) {
		json_t *mirror = member_json(&mirrors->members[i]);

		json_object_set_new(mirror, "parent", json_string(mirrors->parents[i]));
		json_array_append_new(list, mirror);
	}
	json_object_update_new(json, json_pack("{sb ss? sI so}", "is_mirror", mirrors->is_mirror, "parent",
					       mirrors->parent[0] ? mirrors->parent : NULL, "mirror_count",
					       (json_int_t)mirrors->total, "mirrors", list));
}

static void print_json(const struct weft_raft_status *status, const struct health *health,
		       const struct maintenance *maintenance)
{
	const struct {
		const char *name;
		uint64_t value;
	} figures[] = {
		{"failure_tolerance", health->tolerance},
		{"revision", status->revision},
		{"term", status->term},
		{"last_index", status->last_index},
		{"durable_index", status->durable_index},
		{"commit_index", status->commit_index},
		{"applied_index", status->applied_index},
		{"snapshot_index", status->snapshot_index},
		{"log_bytes", status->log_bytes},
		{"sync_ns", status->sync_ns},
		{"pending", status->pending},
		{"shed", status->shed},
		{"refused", status->refused},
	};
	json_t *members = json_array();
	json_t *json = json_pack("{ss so ss ss ss ss? ss? sb}", "cluster", status->cluster, "group",
				 json_sprintf("%016" PRIx64, status->group), "state", health_state_name(health->state),
				 "member", status->name, "phase", phases[status->phase], "hindrance",
				 status->hindrance[0] ? status->hindrance : NULL, "leader",
				 status->leader[0] ? status->leader : NULL, "quiet", status->quiet);

	for (size_t i = 0; i < sizeof figures / sizeof *figures; i++)
		json_object_set_new(json, figures[i].name, json_integer((json_int_t)figures[i].value));
	for (unsigned int i = 0; i < status->member_count; i++)
		json_array_append_new(members, member_json(&status->members[i]));
	json_object_set_new(json, "ready", json_boolean(weft_raft_status_is_ready(status)));
	add_storage_json(json, weft_raft_status_storage(status));
	json_object_set_new(json, "members", members);
	json_object_set(json, "failing_recorders", health->failing_recorders);
	json_object_update_new(json, json_pack("{sO sO sO}", "faults", health->faults, "needs", health->needs,
					       "upgrade", maintenance->upgrade));
	json_object_set(json, "slow_traffic", maintenance->slow_traffic);
	add_mirrors_json(json, weft_raft_status_mirrors(status));
	maintenance_add_json(maintenance, status, health->state != HEALTH_UNAVAILABLE, json);
	print_json_line(json);
}

static void print_members(const struct weft_raft_status *status, const struct maintenance *maintenance, bool in_full)
{
	const struct weft_raft_member *member;
	json_t *table = table_new(in_full ? "NAME\tROLE\tHEALTH\t>STORED\tON\t>PRIORITY\tID\tVERSION\tADDRESS"
					  : "NAME\tROLE\tHEALTH\tVERSION\tADDRESS");

	for (unsigned int i = 0; (member = health_member_at(status, i)); i++) {
		const char *role = strcmp(member->name, status->leader) == 0 ? "leader"
									     : weft_member_role_name(member->role);
		const char *address = member->address[0] ? member->address : member->id ? "(this machine)" : "";
		const char *version = maintenance_version(maintenance, member->name) ?: "";
		char health[48];

		if (member->silent_ns)
			snprintf(health, sizeof health, "silent for %.0f s", (double)member->silent_ns / 1e9);
		else if (member->health == WEFT_RAFT_RESTORING && member->role != WEFT_MEMBER_MIRROR)
			snprintf(health, sizeof health, "restoring, %" PRIu64 " MiB",
				 member->snapshot_sent_bytes >> 20);
		else
			snprintf(health, sizeof health, "%s", weft_raft_health_name(member->health));
		if (in_full)
			table_row(table, "%s\t%s\t%s\t%" PRIu64 "\t%s\t%u\t%016" PRIx64 "\t%s\t%s", member->name, role,
				  health, member->match_index, member->durable ? "disk" : "memory", member->priority,
				  member->id, version, address);
		else
			table_row(table, "%s\t%s\t%s\t%s\t%s", member->name, role, health, version, address);
	}
	putchar('\n');
	table_print(table, 0);
}

static void print_storage(const struct weft_raft_storage *storage)
{
	if (storage->disk_error[0])
		printf("error     %s\n", storage->disk_error);
	if (storage->quota_full)
		printf("quota     full: %" PRIu64 " of %" PRIu64
		       " bytes are used; delete keys, or raise it with `weft config limits --quota`\n",
		       storage->used_bytes, storage->quota_bytes);
}

static void print_mirrors(const struct weft_raft_mirrors *mirrors)
{
	if (mirrors->is_mirror)
		printf("parent    %s\n", mirrors->parent[0] ? mirrors->parent : "(none)");
	if (!mirrors->total)
		return;
	printf("mirrors   %u of %u are well", mirrors->total - mirrors->unwell, mirrors->total);
	if (mirrors->count < mirrors->total)
		printf("; %u are listed", mirrors->count);
	putchar('\n');
}

static void print_recorders(const json_t *recorders)
{
	const json_t *each;
	size_t i;

	json_array_foreach(recorders, i, each)
		printf("recorder  %s of %s on %s cannot write to its disk\n", text_field(each, "id"),
		       text_field(each, "recording"), text_field(each, "host"));
}

static void print_services(const struct health *health)
{
	const json_t *each;
	char line[1024];
	size_t i;

	json_array_foreach(health->faults, i, each) {
		snprintf(line, sizeof line, "%s%s%s %s %s", text_field(each, "host"),
			 *text_field(each, "host") ? ": " : "", text_field(each, "kind"), text_field(each, "subject"),
			 text_field(each, "text"));
		for (char *at = line; *at; at++) /* subjects are users' names */
			if ((unsigned char)*at < ' ')
				*at = '?';
		printf("fault     %s\n", line);
	}
	json_array_foreach(health->needs, i, each)
		printf("needed    %s %s\n", text_field(each, "host"), text_field(each, "text"));
}

static void print_text(const struct weft_raft_status *status, const struct health *health,
		       const struct maintenance *maintenance, bool in_full)
{
	printf("cluster   %s is %s", status->cluster, health_state_name(health->state));
	if (health->state != HEALTH_UNAVAILABLE)
		printf(": %u of %u voters work, %u more may fail", health->working, health->voters, health->tolerance);
	printf("\nmember    %s is %s, at revision %" PRIu64 "%s%s\n", status->name, phases[status->phase],
	       status->revision, status->hindrance[0] ? ": " : "", status->hindrance);
	print_storage(weft_raft_status_storage(status));
	print_mirrors(weft_raft_status_mirrors(status));
	print_recorders(health->failing_recorders);
	print_services(health);
	slow_traffic_print(maintenance->slow_traffic);
	if ((!flag_field(maintenance->upgrade, "finished") ||
	     json_array_size(json_object_get(maintenance->upgrade, "older"))) &&
	    health->state != HEALTH_UNAVAILABLE)
		upgrade_print(maintenance->upgrade);
	maintenance_print(maintenance, status, health->state != HEALTH_UNAVAILABLE);
	if (in_full) {
		printf("group     %016" PRIx64 ", term %" PRIu64 "%s\n", status->group, status->term,
		       status->quiet ? ", quiet" : "");
		printf("log       last %" PRIu64 ", durable %" PRIu64 ", committed %" PRIu64 ", applied %" PRIu64
		       ", snapshot %" PRIu64 "\n",
		       status->last_index, status->durable_index, status->commit_index, status->applied_index,
		       status->snapshot_index);
		printf("disk      %.1f MiB of log since the snapshot, a write takes %.2f ms\n",
		       (double)status->log_bytes / (1 << 20), (double)status->sync_ns / 1e6);
		printf("load      %u requests wait, %" PRIu64 " were shed; %" PRIu64 " messages were refused\n",
		       status->pending, status->shed, status->refused);
	}
	if (status->member_count)
		print_members(status, maintenance, in_full);
}

static int show(int argc, char **argv, bool in_full, const char *help)
{
	static const struct argp_option options[] = {CLUSTER_OPTIONS, {0}};
	struct weft_raft_status *status = NULL;
	struct cluster cluster = {0};
	struct maintenance maintenance;
	struct health health;
	int exit_status;

	parse_arguments(&(struct argp){options, cluster_parser, .doc = help}, argc, argv, &cluster);
	exit_status = cluster_connect(&cluster);
	if (!exit_status)
		exit_status = cluster_status(weft_raft_status(cluster.control, cluster_deadline(&cluster), &status));
	if (status) {
		health_collect(cluster.control, status, HEALTH_PINNED_COPIES, &health);
		maintenance_collect(&cluster, status, &health, &maintenance);
	}
	cluster_disconnect(&cluster);
	if (!status)
		return exit_status;
	if (cluster.json)
		print_json(status, &health, &maintenance);
	else
		print_text(status, &health, &maintenance, in_full);
	maintenance_fini(&maintenance);
	weft_raft_status_free(&status);
	health_fini(&health);
	return health.state == HEALTH_UNAVAILABLE ? STATUS_UNAVAILABLE : 0;
}

#define EXITS \
	"\vExit status: 0 if the cluster is healthy or degraded, 5 if it is unavailable from this host, 2 for a usage error, 1 for other errors."

int command_status(int argc, char **argv)
{
	return show(
		argc, argv, false,
		"Shows whether the cluster is available, its leader, the health and version of each member and mirror, and whether a restart or a rollback is safe." EXITS);
}

int command_raft_status(int argc, char **argv)
{
	return show(argc, argv, true, "Shows the same as weft status, plus the term, log, disk and load." EXITS);
}
