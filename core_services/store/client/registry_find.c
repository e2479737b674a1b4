/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finding instances: those of one name in the view, those of a scope by asking the member.
 */
#include "client/client.h"
#include "client/host.h"
#include "client/registry_wait.h"
#include "registry/name.h"
#include "registry/pick.h"
#include "registry/record.h"

#include <inttypes.h>
#include <weft/registry.h>

static const struct weft_filter available;

struct registry_query {
	struct name name;
	const struct weft_filter *filter;
	struct candidates candidates;
	struct view_read *read;
	struct weft_instance *instance; /* the last that was looked at */
	struct weft_picker *picker;
	uint64_t token;   /* that is asked for */
	uint64_t *tokens; /* of those that are counted, or NULL */
	unsigned int count;
	unsigned int finds;
	struct {
		unsigned int index;
		struct view_item record;
	} found[2];
};

static bool has_labels(const struct weft_instance *instance, const struct weft_filter *filter)
{
	return weft__labels_include(instance->capabilities, filter->capabilities) &&
	       weft__labels_include(instance->tags, filter->tags);
}

/* Of length 0 if there is none. A pick mostly ends with one of the last two that it has considered. */
static const struct view_item *find_record(struct registry_query *search, unsigned int index)
{
	uint64_t token = search->candidates.roster.seats[index].token;
	unsigned int slot = search->finds % 2;

	for (unsigned int i = 0; i < 2 && i < search->finds; i++)
		if (search->found[i].index == index)
			return &search->found[i].record;
	search->finds++;
	search->found[slot].index = index;
	if (!weft__view_find(search->read, weft__name_record_key(&search->name, token), &search->found[slot].record))
		search->found[slot].record = (struct view_item){0};
	return &search->found[slot].record;
}

static bool read_instance(struct registry_query *search, unsigned int index)
{
	const struct view_item *record = find_record(search, index);

	return weft__record_decode(record->value, record->len_bytes, search->instance);
}

static bool seat_has_labels(unsigned int index, void *user)
{
	struct registry_query *search = user;

	return read_instance(search, index) && has_labels(search->instance, search->filter);
}

static uint32_t seat_load(unsigned int index, void *user)
{
	const struct view_item *record = find_record(user, index);
	const struct instance_header *head = record->value;

	return record->len_bytes < sizeof *head ? UINT32_MAX : head->load;
}

static int search_begin(struct registry_query *search, const char *name, const struct weft_filter *filter,
			struct weft_instance *instance)
{
	search->filter = filter ? filter : &available;
	search->instance = instance;
	search->candidates = (struct candidates){
		.tolerated = search->filter->tolerated,
		.accepts = search->filter->capabilities || search->filter->tags ? seat_has_labels : NULL,
		.cost = seat_load,
		.user = search,
	};
	return weft__name_parse(&search->name, name);
}

static void read_roster(struct registry_query *search, struct view_read *read)
{
	struct view_item item;
	bool found = weft__view_find(read, name_roster_key(&search->name), &item);

	search->read = read;
	search->finds = 0;
	search->candidates.roster = found ? roster_of(item.value, item.len_bytes) : (struct roster){0};
}

static int look_for_one(struct view_read *read, void *user)
{
	struct registry_query *search = user;
	unsigned int index;

	read_roster(search, read);
	index = weft__pick(search->picker, &search->candidates);
	return index != PICK_NONE && read_instance(search, index) ? 0 : -WEFT_ENOENT;
}

static int look_at_all(struct view_read *read, void *user)
{
	struct registry_query *search = user;

	read_roster(search, read);
	search->count = 0;
	for (unsigned int index = 0; index < search->candidates.roster.count; index++) {
		if (!is_eligible(&search->candidates, index))
			continue;
		if (search->tokens)
			search->tokens[search->count] = search->candidates.roster.seats[index].token;
		search->count++;
	}
	return 0;
}

static int look_for_token(struct view_read *read, void *user)
{
	struct registry_query *search = user;
	struct view_item record;
	bool found = weft__view_find(read, weft__name_record_key(&search->name, search->token), &record);

	return found && weft__record_decode(record.value, record.len_bytes, search->instance) ? 0 : -WEFT_ENOENT;
}

static int not_found(const struct weft_control *control, const struct registry_query *search)
{
	const char *name = name_text(&search->name);

	if (!search->candidates.roster.count)
		return weft_set_error(WEFT_ENOENT, "%s is not registered%s", name, weft__client_missing_hint(control));
	return weft_set_error(WEFT_ENOENT, "no instance of %s (it has %u) is available%s: see `weft registry ls %s`",
			      name, search->candidates.roster.count,
			      search->candidates.accepts ? " with these capabilities and tags" : "", name);
}

int weft_registry_pick(struct weft_control *control, const char *name, const struct weft_filter *filter,
		       struct weft_picker *picker, struct weft_instance *out)
{
	struct registry_query search;
	int rc = search_begin(&search, name, filter, out);

	if (rc < 0)
		return rc;
	if (picker->policy == WEFT_PICK_LEAST_OUTSTANDING || picker->policy > WEFT_PICK_NEAREST)
		return weft_set_error(WEFT_EINVAL,
				      "a lookup cannot pick by policy %d; only a route knows the outstanding requests",
				      (int)picker->policy);
	if (picker->policy == WEFT_PICK_NEAREST)
		search.candidates.here = (struct locality){weft__host_machine(),
							   zone_number(weft__client_zone(control))};
	search.picker = picker;
	rc = weft__client_read(control, search.filter->allow_stale, look_for_one, &search);
	return rc == -WEFT_ENOENT ? not_found(control, &search) : rc;
}

int weft_registry_lookup(struct weft_control *control, const char *name, const struct weft_filter *filter,
			 struct weft_instance *out)
{
	struct weft_picker oldest = {.policy = WEFT_PICK_OLDEST};

	return weft_registry_pick(control, name, filter, &oldest, out);
}

int weft_registry_get(struct weft_control *control, const char *name, uint64_t token, struct weft_instance *out)
{
	struct registry_query search;
	int rc = search_begin(&search, name, NULL, out);

	search.token = token;
	if (rc == 0)
		rc = weft__client_read(control, false, look_for_token, &search);
	if (rc == -WEFT_ENOENT)
		return weft_set_error(WEFT_ENOENT, "%s has no instance with token %" PRIu64 "%s",
				      name_text(&search.name), token, weft__client_missing_hint(control));
	return rc;
}

int weft_registry_tokens(struct weft_control *control, const char *name, const struct weft_filter *filter,
			 uint64_t *tokens, unsigned int *count)
{
	struct weft_instance instance;
	struct registry_query search;
	int rc = search_begin(&search, name, filter, &instance);

	search.tokens = tokens;
	if (rc == 0)
		rc = weft__client_read(control, search.filter->allow_stale, look_at_all, &search);
	if (rc == 0)
		*count = search.count;
	return rc;
}

int weft_registry_count(struct weft_control *control, const char *name, const struct weft_filter *filter,
			unsigned int *out)
{
	return weft_registry_tokens(control, name, filter, NULL, out);
}

/* A change has woken the worker, which is all that it is for. */
static void wake(int status, const Pb__Change *change, bool more, const struct client_watcher *watcher)
{
	(void)change, (void)more;
	if (status == -WEFT_EACCES)
		weft__client_wait_end(status, watcher->user);
}

int weft_registry_wait(struct weft_control *control, const char *name, const struct weft_filter *filter,
		       uint64_t deadline_ns, struct weft_instance *out)
{
	struct weft_instance instance;
	struct weft_error_scope scope;
	struct client_watch *watch;
	struct client_wait wait;
	struct name parsed;
	struct key prefix;
	int rc = weft__client_wait_begin(control, &wait);

	if (rc == 0)
		rc = weft__name_parse_scope(&parsed, name, &prefix);
	if (rc == 0)
		rc = weft__client_watch(control, prefix, 0, (struct client_watcher){.tell = wake, .user = &wait},
					&watch);
	if (rc < 0)
		return rc;
	weft_error_scope_begin(&scope);
	do
		rc = wait.over ? weft__client_wait(control, &wait)
			       : weft_registry_lookup(control, name, filter, &instance);
	while (registry_waits_on(control, deadline_ns, &rc));
	weft__client_watch_close(&watch);
	if (rc == 0 && out)
		*out = instance;
	return weft_error_scope_end(&scope, rc);
}

struct instance_listing {
	struct client_wait wait;
	const struct weft_filter *filter;
	weft_instance_fn *each;
	void *user;
	size_t count;
};

static int on_listed(const Pb__Change *change, uint64_t as_of, void *user)
{
	struct instance_listing *listing = user;
	struct weft_instance instance;

	(void)as_of;
	if (!weft__record_decode(change->value.data, change->value.len, &instance))
		return weft_set_error(WEFT_EPROTO, "the member has sent a record of the registry that cannot be read");
	if (instance.conditions & ~listing->filter->tolerated || !has_labels(&instance, listing->filter))
		return 0;
	listing->count++;
	return listing->each ? listing->each(&instance, listing->user) : 0;
}

static void on_list_end(int status, uint64_t as_of, void *user)
{
	struct instance_listing *listing = user;

	(void)as_of;
	weft__client_wait_end(status, &listing->wait);
}

int weft_registry_list(struct weft_control *control, const char *scope, const struct weft_filter *filter,
		       uint64_t deadline_ns, weft_instance_fn *each, void *user, size_t *count)
{
	struct instance_listing listing = {.filter = filter ? filter : &available, .each = each, .user = user};
	struct client_scan scan = {
		.how = listing.filter->allow_stale ? WEFT_CONFIG_STALE : WEFT_CONFIG_LOCAL,
		.each = on_listed,
		.end = on_list_end,
		.user = &listing,
	};
	struct name name;
	int rc = weft__client_wait_begin(control, &listing.wait);

	if (rc == 0)
		rc = weft__name_parse_scope(&name, scope, &scan.prefix);
	if (rc == 0)
		rc = weft__client_scan(control, &scan, deadline_ns);
	if (rc == 0)
		rc = weft__client_wait(control, &listing.wait);
	if (rc == 0 && count)
		*count = listing.count;
	return rc;
}
