/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft members`: the overlay's member table, and its changes.
 */
#include "common/stream.h"
#include "overlay/query.h"

#include <inttypes.h>
#include <string.h>
#include <weft_internal/boot_id.h>

#define FLUSH_NS UINT64_C(100000000)

struct members {
	struct cluster cluster;
	json_t *snapshot; /* while it arrives */
};

static void print_table(const json_t *members)
{
	json_t *table = table_new("NAME\tSTATE\tREASON\tZONE\tVERSION\tADDRESS"), *member;
	size_t i;

	json_array_foreach(members, i, member)
		table_row(table, "%s\t%s\t%s\t%s\t%s\t%s", text_field(member, "name"), text_field(member, "state"),
			  text_field(member, "reason"), text_field(member, "zone"), text_field(member, "version"),
			  *text_field(member, "addresses") ? text_field(member, "addresses") : "(this host)");
	table_print(table, 0);
}

/* Takes the object, whose members it sorts. */
static void print_members(const struct cluster *cluster, json_t *object)
{
	json_object_set_new(object, "members", sorted_by_name(json_object_get(object, "members")));
	if (cluster->json) {
		print_json_line(object);
		return;
	}
	print_table(json_object_get(object, "members"));
	json_decref(object);
}

static json_t *member_json(const struct weft_overlay_member *member)
{
	return json_pack("{ss ss ss ss ss sI so sb sI ss}", "name", member->name, "state",
			 weft_overlay_state_name(member->state), "reason", weft_overlay_reason_name(member->reason),
			 "addresses", member->addresses, "zone", member->zone, "incarnation",
			 (json_int_t)member->incarnation, "boot_id", json_sprintf("%016" PRIx64, member->boot_id),
			 "neighbour", member->is_neighbour, "rtt_ns", (json_int_t)member->rtt_ns, "version",
			 WEFT__MEMBER_VERSION(member));
}

static void print_change(const struct cluster *cluster, const struct weft_overlay_member *member)
{
	if (cluster->json)
		print_json_line(json_pack("{ss sI so}", "event", "change", "wall_ns", (json_int_t)wall_now_ns(),
					  "member", member_json(member)));
	else
		printf("%s  %s  %s (%s)\n", TIME_TEXT(wall_now_ns(), 3), member->name,
		       weft_overlay_state_name(member->state), weft_overlay_reason_name(member->reason));
}

static void on_event(enum weft_members_event event, const struct weft_overlay_member *member, void *user)
{
	struct members *members = user;

	switch (event) {
	case WEFT_MEMBERS_SNAPSHOT_BEGIN:
		members->snapshot = json_array();
		return;
	case WEFT_MEMBERS_SNAPSHOT_ENTRY:
		json_array_append_new(members->snapshot, member_json(member));
		return;
	case WEFT_MEMBERS_SNAPSHOT_END:
		print_members(&members->cluster,
			      json_pack("{ss so}", "event", "snapshot", "members", members->snapshot));
		break;
	case WEFT_MEMBERS_CHANGE:
		print_change(&members->cluster, member);
		break;
	case WEFT_MEMBERS_UNAVAILABLE:
		command_fail();
		if (members->cluster.json)
			print_json_line(json_pack("{ss}", "event", "unavailable"));
		break;
	}
	fflush(stdout);
}

static int watch(struct members *members)
{
	struct weft_members_watch *handle;
	int rc = weft_members_watch(members->cluster.control, on_event, members, &handle);

	if (rc < 0)
		return rc;
	cluster_monitor(&members->cluster);
	stream_catch_signals();
	while (!stream_interrupted && !ferror(stdout))
		overlay_pause(&members->cluster, FLUSH_NS);
	weft_members_watch_close(&handle);
	return 0;
}

static int list(const struct cluster *cluster)
{
	json_t *reply;
	int rc = overlay_query(cluster, json_pack("{ss}", "op", "members"), &reply);

	if (rc == 0)
		print_members(cluster, reply);
	return rc;
}

int command_members(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"watch", 'w', NULL, 0, "the same as --follow", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, cluster_parser,
		.doc = "Lists the members of the overlay, as the local weftd sees them. It needs no leader.\v"
		       "Exit status: 0 success; 5 no weftd with an overlay answers; 2 usage error; 1 other."};
	struct members members = {0};
	int status;

	parse_arguments(&argp, argc, argv, &members.cluster);
	status = cluster_connect(&members.cluster);
	if (!status)
		status = cluster_status(common_options.is_following || common_options.duration_ns
						? watch(&members)
						: list(&members.cluster));
	cluster_disconnect(&members.cluster);
	return status;
}
