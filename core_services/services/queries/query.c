/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tree of a query. A member that is asked on behalf of others divides them into groups, and asks the first of each group on
 * behalf of the rest. If that one does not acknowledge, the rest is divided again, so a silent member hides nobody else.
 */
#include "queries/query_private.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

#define FANOUT_MAX 16
#define TIMEOUT_DEFAULT_NS INT64_C(2000000000)
#define TIMEOUT_MAX_NS INT64_C(60000000000)

struct query_branch {
	struct weft_list link;
	uint64_t member, tag;
	json_t *below;   /* ids */
	uint64_t ack_ns; /* when its acknowledgement is overdue */
	char *reply;
	size_t reply_bytes;
};

struct query {
	struct weft_list link;
	struct queries *queries;
	const struct query_kind *kind;
	json_t *request;
	uint64_t tag, deadline_ns;
	size_t fanout;
	struct weft_timer timer;

	uint64_t parent, parent_tag; /* or, at the root: */
	query_done_fn *done;
	void *user;

	struct weft_list branches; /* that have not replied */
	bool awaits_self, is_merging, covers_roster, names_only_roster;
	json_t *answers, *missing; /* the latter has ids */
	json_int_t answered;
};

static json_t *id_json(uint64_t id)
{
	return json_integer((json_int_t)id);
}

static uint64_t id_at(const json_t *ids, size_t index)
{
	return (uint64_t)json_integer_value(json_array_get(ids, index));
}

static void free_branch(struct query_branch *branch)
{
	weft_list_remove(&branch->link);
	json_decref(branch->below);
	free(branch->reply);
	free(branch);
}

static void lose_branch(struct query *query, struct query_branch *branch)
{
	json_array_append_new(query->missing, id_json(branch->member));
	json_array_extend(query->missing, branch->below);
	free_branch(branch);
}

/* Asks ids[first] on behalf of those after it, up to end. It gets less time, so that a partial reply still arrives. */
static bool ask(struct query *query, const json_t *ids, size_t first, size_t end)
{
	struct queries *queries = query->queries;
	uint64_t now_ns = weft_worker_now(queries->worker), left_ns = query->deadline_ns - now_ns;
	struct query_branch *branch = now_ns < query->deadline_ns ? malloc(sizeof *branch) : NULL;

	WEFT_ASSERT(first < end && end <= json_array_size(ids));
	if (!branch)
		return false;
	*branch = (struct query_branch){.member = id_at(ids, first),
					.tag = ++queries->last_tag,
					.below = json_array(),
					.ack_ns = first + 1 < end ? now_ns + left_ns / 4 + 1 : WEFT_NEVER};
	weft_list_push_back(&query->branches, &branch->link);
	while (++first < end)
		json_array_append(branch->below, json_array_get(ids, first));
	if (query_send(queries, branch->member, QUERY_REQUEST, branch->tag,
		       json_pack("{ss sO* sI sI sO}", "kind", query->kind->name, "request", query->request,
				 "timeout_ns", (json_int_t)left_ns / 4 * 3, "fanout", (json_int_t)query->fanout,
				 "below", branch->below)))
		return true;
	free_branch(branch);
	return false;
}

static void spread(struct query *query, const json_t *ids, size_t group_count)
{
	size_t count = json_array_size(ids);

	for (size_t group = 0, at = 0; group < group_count; group++) {
		size_t end = count * (group + 1) / group_count;

		for (; at < end && !ask(query, ids, at, end); at++)
			json_array_append(query->missing, json_array_get(ids, at));
		at = end;
	}
}

static void append_name(const struct weft_overlay_member *member, void *names)
{
	json_array_append_new(names, json_string(member->name));
}

struct unseen_hosts {
	const struct weft_mesh *mesh;
	json_t *names;
};

static void ignore_member(const struct weft_overlay_member *member, void *user)
{
	(void)member, (void)user;
}

static void append_unseen(const struct weft_mesh_host *host, void *user)
{
	const struct unseen_hosts *unseen = user;

	if (!weft_mesh_find(unseen->mesh, host->id, ignore_member, NULL))
		json_array_append_new(unseen->names, json_string(host->name));
}

static json_t *names_of(const struct weft_mesh *mesh, const json_t *ids, bool covers_roster)
{
	json_t *names = json_array();

	for (size_t i = 0; i < json_array_size(ids); i++)
		weft_mesh_find(mesh, id_at(ids, i), append_name, names);
	if (covers_roster) /* those that the overlay does not know could not be asked */
		weft_mesh_roster(mesh, append_unseen, &(struct unseen_hosts){mesh, names});
	return names;
}

static bool has_id(const json_t *ids, uint64_t id)
{
	for (size_t i = 0; i < json_array_size(ids); i++)
		if (id_at(ids, i) == id)
			return true;
	return false;
}

struct missing_hosts {
	const json_t *ids;
	json_t *names;
};

static void append_if_missing(const struct weft_mesh_host *host, void *user)
{
	const struct missing_hosts *missing = user;

	if (has_id(missing->ids, host->id))
		json_array_append_new(missing->names, json_string(host->name));
}

static json_t *missing_names(const struct query *query)
{
	struct missing_hosts missing = {query->missing, query->names_only_roster ? json_array() : NULL};

	if (!query->names_only_roster)
		return names_of(query->queries->mesh, query->missing, query->covers_roster);
	weft_mesh_roster(query->queries->mesh, append_if_missing, &missing);
	return missing.names;
}

static void lose_branches(struct query *query)
{
	WEFT_LIST_FOR_EACH(at, &query->branches)
		lose_branch(query, WEFT_CONTAINER_OF(at, struct query_branch, link));
}

/* Large answers would hold up the overlay. But if its own answer is late, the background thread may be stuck. */
static bool start_merging(struct query *query)
{
	if (query->awaits_self || json_array_size(query->answers) < 2 ||
	    !query_merge_later(query->queries, query->kind, query->request, query->answers, query->tag))
		return false;
	lose_branches(query);
	query->answers = json_array();
	query->is_merging = true;
	return true;
}

static void finish(struct query *query)
{
	struct queries *queries = query->queries;
	json_t *answer, *result;

	WEFT_ASSERT(queries->running_count > 0 && queries->mesh);
	lose_branches(query);
	if (query->awaits_self)
		json_array_append_new(query->missing, id_json(queries->self));
	answer = json_array_size(query->answers) > 1
			 ? query->kind->merge(query->request, query->answers, query->kind->user)
			 : json_incref(json_array_get(query->answers, 0));
	result = json_pack("{so? sI so}", "answer", answer, "answered", query->answered, "missing",
			   query->done ? missing_names(query) : json_incref(query->missing));
	weft_list_remove(&query->link);
	weft_timer_cancel(queries->worker, &query->timer);
	queries->running_count--;
	if (query->done)
		query->done(result, query->user);
	else
		query_send(queries, query->parent, QUERY_LAST_FRAGMENT, query->parent_tag, json_incref(result));
	json_decref(result);
	json_decref(query->request);
	json_decref(query->answers);
	json_decref(query->missing);
	free(query);
}

void query_end_all(struct queries *queries)
{
	while (!weft_list_empty(&queries->running))
		finish(WEFT_CONTAINER_OF(queries->running.next, struct query, link));
	WEFT_ASSERT(queries->running_count == 0);
}

static bool is_complete(const struct query *query)
{
	return !query->awaits_self && weft_list_empty(&query->branches);
}

static void schedule(struct query *query)
{
	uint64_t next_ns = is_complete(query) ? 0 : query->deadline_ns;

	WEFT_LIST_FOR_EACH(at, &query->branches) {
		const struct query_branch *branch = WEFT_CONTAINER_OF(at, struct query_branch, link);

		next_ns = branch->ack_ns < next_ns ? branch->ack_ns : next_ns;
	}
	weft_timer_set(query->queries->worker, &query->timer, next_ns);
}

/* The silent member is asked again for itself, under a new tag, so that a late reply counts nobody twice. */
static void bypass(struct query *query, struct query_branch *branch)
{
	json_t *alone = json_pack("[o]", id_json(branch->member));

	spread(query, alone, 1);
	spread(query, branch->below, query->fanout);
	json_decref(alone);
	free_branch(branch);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct query *query = user;
	uint64_t now_ns = weft_worker_now(query->queries->worker);

	(void)timer;
	if (is_complete(query) || now_ns >= query->deadline_ns) {
		if (!start_merging(query))
			finish(query);
		return;
	}
	WEFT_LIST_FOR_EACH(at, &query->branches) {
		struct query_branch *branch = WEFT_CONTAINER_OF(at, struct query_branch, link);

		if (branch->ack_ns <= now_ns)
			bypass(query, branch);
	}
	schedule(query);
}

void query_on_own_answer(struct queries *queries, uint64_t tag, json_t *answer)
{
	WEFT_LIST_FOR_EACH(at, &queries->running) {
		struct query *query = WEFT_CONTAINER_OF(at, struct query, link);

		if (query->tag != tag)
			continue;
		query->awaits_self = false;
		if (query->is_merging)
			json_array_append(query->answers, answer);
		else if (json_array_append(query->answers, answer) == 0)
			query->answered++;
		else
			json_array_append_new(query->missing, id_json(queries->self));
		schedule(query);
	}
	json_decref(answer);
}

static int create(struct queries *queries, json_t *json, struct query **out)
{
	json_int_t timeout_ns = TIMEOUT_DEFAULT_NS;
	const struct query_kind *kind = NULL;
	struct query *query;
	const char *name;

	if (json_unpack(json, "{ss s?I}", "kind", &name, "timeout_ns", &timeout_ns) == 0)
		kind = queries_find_kind(queries, name);
	if (!kind || timeout_ns < 0)
		return -WEFT_EINVAL;
	if (queries->running_count == QUERIES_MAX)
		return -WEFT_EBUSY;
	query = malloc(sizeof *query);
	if (!query)
		return -WEFT_ENOMEM;
	*query = (struct query){.queries = queries,
				.kind = kind,
				.request = json_incref(json_object_get(json, "request")),
				.tag = ++queries->last_tag,
				.deadline_ns = weft_worker_renew_now(queries->worker) +
					       (uint64_t)(timeout_ns < TIMEOUT_MAX_NS ? timeout_ns : TIMEOUT_MAX_NS),
				.fanout = 1,
				.awaits_self = true,
				.answers = json_array(),
				.missing = json_array()};
	weft_list_init(&query->branches);
	weft_timer_init(&query->timer, on_timer, query);
	weft_list_push_back(&queries->running, &query->link);
	queries->running_count++;
	*out = query;
	return 0;
}

static void run(struct query *query, const json_t *below)
{
	WEFT_ASSERT(query->fanout >= 1 && query->fanout <= FANOUT_MAX);
	spread(query, below, query->fanout);
	schedule(query);
	if (query->awaits_self)
		query_ask_self(query->queries, query->kind, query->request, query->tag);
}

struct query_targets {
	uint64_t self;
	json_t *by_state[WEFT_OVERLAY_LEFT]; /* one that has left is not missing */
	const char *only;                    /* NULL: all */
	bool has_self;
	const json_t *names; /* if it is an array, no others are asked */
};

static bool is_named(const struct query_targets *targets, const char *name)
{
	for (size_t i = 0; i < json_array_size(targets->names); i++)
		if (strcmp(json_string_value(json_array_get(targets->names, i)) ?: "", name) == 0)
			return true;
	return !json_is_array(targets->names);
}

static void add_target(const struct weft_overlay_member *member, void *user)
{
	struct query_targets *targets = user;

	if ((targets->only && strcmp(member->name, targets->only) != 0) || !is_named(targets, member->name))
		return;
	targets->has_self |= member->id == targets->self;
	if (member->id != targets->self && member->state < WEFT_OVERLAY_LEFT)
		json_array_append_new(targets->by_state[member->state], id_json(member->id));
}

static void add_unasked(const struct weft_mesh_host *host, void *user)
{
	const struct query_targets *targets = user;

	if (host->id != targets->self && is_named(targets, host->name) &&
	    !has_id(targets->by_state[WEFT_OVERLAY_ALIVE], host->id) &&
	    !has_id(targets->by_state[WEFT_OVERLAY_SUSPECT], host->id))
		json_array_append_new(targets->by_state[WEFT_OVERLAY_DEAD], id_json(host->id));
}

int query_start(struct queries *queries, json_t *json, query_done_fn *done, void *user)
{
	struct query_targets targets;
	struct query *query;
	json_t *alive, *suspect;
	int rc = queries->mesh ? create(queries, json, &query) : -WEFT_ESTALE;

	if (rc < 0)
		return rc;
	query->done = done;
	query->user = user;
	targets = (struct query_targets){queries->self,
					 {alive = json_array(), suspect = json_array(), query->missing},
					 json_string_value(json_object_get(json, "to")),
					 .names = json_object_get(json, "roster")};
	query->covers_roster = !targets.only && !json_is_true(json_object_get(json, "local"));
	if (query->covers_roster || targets.only)
		weft_mesh_members(queries->mesh, add_target, &targets);
	query->names_only_roster = query->covers_roster &&
				   (json_is_true(targets.names) || json_is_array(targets.names));
	if (query->names_only_roster) {
		json_array_clear(query->missing);
		weft_mesh_roster(queries->mesh, add_unasked, &targets);
	}
	query->awaits_self = !targets.only || targets.has_self;
	/* Two levels, as far as the fanout allows. */
	while (query->fanout < FANOUT_MAX && query->fanout * query->fanout < json_array_size(alive))
		query->fanout++;
	spread(query, suspect, json_array_size(suspect));
	run(query, alive);
	json_decref(alive);
	json_decref(suspect);
	return 0;
}

static void on_request(struct queries *queries, uint64_t parent, uint64_t tag, json_t *json)
{
	json_int_t fanout = json_integer_value(json_object_get(json, "fanout"));
	json_t *below = json_object_get(json, "below");
	struct query *query;

	if (fanout < 1 || fanout > FANOUT_MAX || create(queries, json, &query) < 0)
		return; /* the parent bypasses this member */
	query->parent = parent;
	query->parent_tag = tag;
	query->fanout = (size_t)fanout;
	if (json_array_size(below))
		query_send(queries, parent, QUERY_ACK, tag, NULL);
	run(query, below);
}

static void on_reply(struct query *query, struct query_branch *branch)
{
	json_t *reply = json_loadb(branch->reply, branch->reply_bytes, 0, NULL), *answer, *missing;
	size_t asked = json_array_size(branch->below) + 1;
	json_int_t answered;

	if (json_unpack(reply, "{so sI so}", "answer", &answer, "answered", &answered, "missing", &missing) < 0 ||
	    answered < 0 || (size_t)answered + json_array_size(missing) != asked || json_is_null(answer) != !answered) {
		lose_branch(query, branch);
	} else {
		if (answered)
			json_array_append(query->answers, answer);
		json_array_extend(query->missing, missing);
		query->answered += answered;
		free_branch(branch);
	}
	json_decref(reply);
}

static void on_fragment(struct query *query, struct query_branch *branch, const struct weft_overlay_message *message)
{
	const uint8_t *data = message->data;
	size_t len_bytes = message->len_bytes - QUERY_HEADER_BYTES, total_bytes = branch->reply_bytes + len_bytes;
	char *reply = NULL;
	uint32_t offset;

	memcpy(&offset, data + 9, sizeof offset);
	if (len_bytes && le32toh(offset) == branch->reply_bytes && total_bytes <= QUERY_ANSWER_MAX_BYTES)
		reply = realloc(branch->reply, total_bytes);
	if (!reply) {
		lose_branch(query, branch);
		return;
	}
	memcpy(reply + branch->reply_bytes, data + QUERY_HEADER_BYTES, len_bytes);
	branch->reply = reply;
	branch->reply_bytes = total_bytes;
	if (data[0] == QUERY_LAST_FRAGMENT)
		on_reply(query, branch);
}

void query_on_message(const struct weft_overlay_message *message, void *user)
{
	const char *data = message->data;
	struct queries *queries = user;
	uint64_t tag;

	if (message->len_bytes < QUERY_HEADER_BYTES || message->is_broadcast)
		return;
	memcpy(&tag, data + 1, sizeof tag);
	tag = le64toh(tag);
	if (data[0] == QUERY_REQUEST) {
		json_t *json = json_loadb(data + QUERY_HEADER_BYTES, message->len_bytes - QUERY_HEADER_BYTES, 0, NULL);

		on_request(queries, message->origin, tag, json);
		json_decref(json);
		return;
	}
	WEFT_LIST_FOR_EACH(at, &queries->running) {
		struct query *query = WEFT_CONTAINER_OF(at, struct query, link);

		WEFT_LIST_FOR_EACH(in, &query->branches) {
			struct query_branch *branch = WEFT_CONTAINER_OF(in, struct query_branch, link);

			if (branch->tag != tag || branch->member != message->origin)
				continue;
			branch->ack_ns = WEFT_NEVER;
			if (data[0] == QUERY_FRAGMENT || data[0] == QUERY_LAST_FRAGMENT)
				on_fragment(query, branch, message);
			schedule(query);
			return;
		}
	}
}
