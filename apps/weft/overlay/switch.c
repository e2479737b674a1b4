/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft overlay switch`: stores the topology in the configuration, from where each weftd takes it, and waits for all of them.
 */
#include "common/progress.h"
#include "overlay/commands.h"

#include <stdlib.h>
#include <string.h>
#include <weft/config.h>

#define TIMEOUT_DEFAULT_NS UINT64_C(30000000000)

struct topology_switch {
	struct cluster cluster;
	const char *topology;
	bool force;
	json_int_t version;
	size_t switched;
	json_t *pending; /* names */
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct topology_switch *change = state->input;

	switch (key) {
	case 'f':
		change->force = true;
		return 0;
	case ARGP_KEY_ARG:
		if (change->topology)
			usage_error("unexpected argument '%s'", arg);
		if (weft_overlay_topology_check(arg) < 0)
			usage_error("%s", weft_last_error());
		change->topology = arg;
		return 0;
	case ARGP_KEY_NO_ARGS:
		usage_error("which topology? mesh, hyparview, client-server:SERVER,... or static:A+B,B+C,...");
	default:
		return cluster_option(&change->cluster, key, arg);
	}
}

static const json_t *find_member(const json_t *members, const char *name, size_t len)
{
	json_t *member;
	size_t i;

	json_array_foreach(members, i, member)
		if (strlen(text_field(member, "name")) == len && strncmp(text_field(member, "name"), name, len) == 0)
			return member;
	return NULL;
}

/* Steps to the next name of a topology's list. *len is that of the previous one, or 0. */
static bool next_name(const char **name, size_t *len)
{
	*name += *len;
	*name += strspn(*name, ":,+ ");
	*len = strcspn(*name, ",+ ");
	return *len > 0;
}

/* A misspelt server would cut every link. Adds the live members of the list to live, in its order, each as false. */
static int check_names(const char *name, const json_t *members, json_t *live)
{
	for (size_t len = 0; next_name(&name, &len);) {
		const json_t *member = find_member(members, name, len);
		const char *state = member ? text_field(member, "state") : NULL;

		if (!member)
			return weft_set_error(WEFT_ENOENT,
					      "there is no member \"%.*s\": if it will join later, use --force",
					      (int)len, name);
		if (strcmp(state, "alive") == 0 || strcmp(state, "suspect") == 0)
			json_object_set_new(live, text_field(member, "name"), json_false());
	}
	if (!json_object_size(live))
		return weft_set_error(WEFT_ENOENT, "the topology names no live member: to switch anyway, use --force");
	return 0;
}

/* Returns an iterator, or NULL. jansson 2.13 cannot look up a key by its length. */
static void *find_key(json_t *object, const char *key, size_t len)
{
	for (void *at = json_object_iter(object); at; at = json_object_iter_next(object, at))
		if (strncmp(json_object_iter_key(at), key, len) == 0 && !json_object_iter_key(at)[len])
			return at;
	return NULL;
}

/* Marks the live members that are one link away from a marked one. Returns whether there were any. */
static bool mark_neighbours(const char *name, json_t *live)
{
	bool has_marked = false;

	for (size_t len = 0; next_name(&name, &len);) {
		void *a = find_key(live, name, len);
		void *b = next_name(&name, &len) ? find_key(live, name, len) : NULL;

		if (!a || !b || json_equal(json_object_iter_value(a), json_object_iter_value(b)))
			continue;
		json_object_iter_set_new(live, a, json_true());
		json_object_iter_set_new(live, b, json_true());
		has_marked = true;
	}
	return has_marked;
}

/* Members that are not listed link to the first live one, so only the listed ones can be cut off. */
static int check_connected(const char *pairs, json_t *live)
{
	const char *first = json_object_iter_key(json_object_iter(live)), *name;
	json_t *is_reached;

	json_object_set_new(live, first, json_true());
	while (mark_neighbours(pairs, live))
		continue;
	json_object_foreach(live, name, is_reached)
		if (!json_is_true(is_reached))
			return weft_set_error(
				WEFT_ENOENT,
				"the topology has no path of live members from %s to %s: add a link, or use "
				"--force",
				first, name);
	return 0;
}

/* weftd applies whatever is stored, since all members must agree. So this is the only place to refuse a topology. */
static int check_topology(const struct topology_switch *change)
{
	const char *list = strchr(change->topology, ':');
	json_t *table, *live = json_object();
	int rc = overlay_query(&change->cluster, json_pack("{ss}", "op", "members"), &table);

	if (rc == 0 && list && !change->force) {
		rc = check_names(list, json_object_get(table, "members"), live);
		if (rc == 0 && strncmp(change->topology, "static:", strlen("static:")) == 0)
			rc = check_connected(list, live);
	}
	json_decref(live);
	json_decref(table);
	return rc;
}

static int store(struct topology_switch *change)
{
	const struct cluster *cluster = &change->cluster;
	struct weft_config_entry *entry = NULL;
	int rc = weft_config_set(cluster->control, WEFT_TOPOLOGY_NAMESPACE, WEFT_TOPOLOGY_PATH,
				 weft_value_string(change->topology), cluster_deadline(cluster), NULL);

	/* The key's revision is older than the store's if it had this value already. */
	if (rc == 0)
		rc = weft_config_fetch(cluster->control, WEFT_TOPOLOGY_NAMESPACE, WEFT_TOPOLOGY_PATH, WEFT_CONFIG_STALE,
				       cluster_deadline(cluster), &entry);
	if (rc == 0 && (entry->value.type != WEFT_VALUE_STRING || strcmp(entry->value.string, change->topology) != 0))
		rc = weft_set_error(WEFT_ECONFLICT, "another switch has replaced this one");
	if (rc == 0)
		change->version = (json_int_t)entry->revision;
	free(entry);
	return rc;
}

static int count_switched(struct topology_switch *change, json_t *survey)
{
	const char *name;
	json_t *report;

	change->switched = 0;
	json_array_clear(change->pending);
	json_array_extend(change->pending, json_object_get(survey, "missing"));
	json_object_foreach(json_object_get(survey, "reports"), name, report) {
		if (integer_field(report, "version") > change->version)
			return weft_set_error(WEFT_ECONFLICT, "another switch has replaced this one");
		if (integer_field(report, "version") == change->version && flag_field(report, "settled"))
			change->switched++;
		else
			json_array_append_new(change->pending, json_string(name));
	}
	return 0;
}

static int await_members(struct topology_switch *change, uint64_t deadline_ns)
{
	json_t *survey = NULL;
	char names[400];
	int rc;

	while ((rc = overlay_survey(&change->cluster, false, &survey) ?: count_switched(change, survey)) == 0 &&
	       json_array_size(change->pending)) {
		progress_say("switching: %zu of %zu members", change->switched,
			     change->switched + json_array_size(change->pending));
		if (weft_clock_now(weft_clock_real()) < deadline_ns)
			continue;
		rc = weft_set_error(WEFT_ETIMEDOUT,
				    "the topology is stored, but these members have not switched yet: %s",
				    list_names(change->pending, names, sizeof names));
		break;
	}
	progress_clear();
	json_decref(survey);
	return rc;
}

static int run(struct topology_switch *change)
{
	uint64_t start_ns = weft_clock_now(weft_clock_real()), took_ms;
	int rc = check_topology(change) ?: store(change);

	if (rc == 0)
		rc = await_members(change, start_ns + (change->cluster.timeout_ns ?: TIMEOUT_DEFAULT_NS));
	if (rc < 0)
		return rc;
	took_ms = (weft_clock_now(weft_clock_real()) - start_ns) / 1000000;
	if (change->cluster.json)
		print_json_line(json_pack("{ss sI sI sI}", "topology", change->topology, "version", change->version,
					  "members", (json_int_t)change->switched, "took_ms", (json_int_t)took_ms));
	else
		printf("%zu member%s switched to %s in %ju ms\n", change->switched, change->switched == 1 ? "" : "s",
		       change->topology, (uintmax_t)took_ms);
	return 0;
}

int overlay_switch(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"force", 'f', NULL, 0, "accept unknown names, and a topology that cuts members off", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "TOPOLOGY",
		.doc = "Changes the topology of the whole cluster, and waits until every live member has switched: for 30 s, "
		       "unless --timeout is given. TOPOLOGY is mesh, hyparview, client-server:SERVER,... or "
		       "static:A+B,B+C,...\v"
		       "Exit status: 0 all have switched; 3 it names an unknown member or would cut one off; 4 another "
		       "switch replaced it; 5 no leader, or some have not switched in time; 2 usage error; 1 other."};
	struct topology_switch change = {0};
	int status;

	parse_arguments(&argp, argc, argv, &change);
	change.pending = json_array();
	status = cluster_connect(&change.cluster) ?: cluster_status(run(&change));
	cluster_disconnect(&change.cluster);
	json_decref(change.pending);
	return status;
}
