/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists, history and watches of the configuration: keys and bytes become paths and values.
 */
#include "client/client.h"
#include "client/staged.h"
#include "config/key.h"
#include "state/store.h"

#include <stdlib.h>

/* Has one of the first two. */
struct range_listing {
	weft_config_entry_fn *each_entry;
	weft_config_change_fn *each_change;
	weft_config_end_fn *end;
	void *user, *end_user;
	bool is_stored;               /* it leaves staged values out */
	struct weft_control *control; /* set if it shows them */
};

struct staged_lookup {
	const char *member;
	const Pb__Change *change;
	size_t len_bytes; /* 0: nothing is staged */
	uint8_t value[STAGED_VALUE_MAX_BYTES];
};

struct listing_wait {
	struct client_wait wait;
	uint64_t *as_of;
};

static int prefix_of(const char *ns, const char *prefix, char *room, struct key *out)
{
	return prefix ? weft__config_prefix(ns, prefix, room, out) : weft__config_schema_key(ns, room, out);
}

static bool decode(ProtobufCBinaryData bytes, struct weft_value *out)
{
	return !bytes.len || weft_value_decode(bytes.data, bytes.len, out) == 0;
}

static enum weft_config_cause cause_of(uint32_t cause)
{
	if (cause == CHANGE_ASKED)
		return WEFT_CONFIG_ASKED;
	return cause == CHANGE_FORCED ? WEFT_CONFIG_FORCED : WEFT_CONFIG_LEASE_ENDED;
}

/* Its key is known to begin with a namespace. */
static int translate(const Pb__Change *change, uint64_t as_of, struct weft_config_change *out)
{
	*out = (struct weft_config_change){
		.entry.path = weft__config_path((struct key){change->key, strlen(change->key)}).data,
		.entry.revision = change->revision,
		.entry.created = change->created,
		.entry.lease = change->owner,
		.entry.as_of = as_of,
		.cause = cause_of(change->cause),
		.wall_ns = change->wall_ns,
		.pid = change->pid,
		.uid = change->uid,
		.node = change->node,
		.program = change->program,
		.member = change->member,
	};
	if (decode(change->value, &out->entry.value) && decode(change->before, &out->before))
		return 0;
	return weft_set_error(WEFT_EPROTO, "the member sent a malformed value for \"%s\"", out->entry.path);
}

static int look_for_staged(struct view_read *read, void *user)
{
	struct staged_lookup *lookup = user;
	const Pb__Change *change = lookup->change;
	struct view_item item = {.value = change->value.data, .len_bytes = change->value.len};

	lookup->len_bytes = 0;
	if (weft__config_stage(read, lookup->member, (struct key){change->key, strlen(change->key)}, &item)) {
		memcpy(lookup->value, item.value, item.len_bytes);
		lookup->len_bytes = item.len_bytes;
	}
	return 0;
}

/* Replaces *value, which then keeps lookup, if a rollout stages another on this host. */
static void stage(struct weft_control *control, const Pb__Change *change, struct staged_lookup *lookup,
		  struct weft_value *value)
{
	lookup->member = weft__client_first_member(control);
	lookup->change = change;
	/* While the view lags behind a new member, the stored value stands. */
	if (change->value.len && weft__client_read(control, true, look_for_staged, lookup) == 0)
		decode((ProtobufCBinaryData){lookup->len_bytes, lookup->value}, value);
}

static int on_each(const Pb__Change *message, uint64_t as_of, void *user)
{
	const struct range_listing *listing = user;
	struct weft_config_change change;
	struct staged_lookup staged;
	int rc = translate(message, listing->each_entry ? as_of : message->revision, &change);

	if (rc < 0)
		return rc;
	if (listing->control)
		stage(listing->control, message, &staged, &change.entry.value);
	return listing->each_entry ? listing->each_entry(&change.entry, listing->user)
				   : listing->each_change(&change, listing->user);
}

static void on_end(int status, uint64_t as_of, void *user)
{
	struct range_listing *listing = user;

	listing->end(status, as_of, listing->end_user);
	free(listing);
}

static int start(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
		 struct range_listing listing)
{
	struct client_scan scan = {KEY_EMPTY, !listing.each_entry, range->revision, range->how, on_each, .end = on_end};
	char room[KEY_MAX_BYTES];
	int rc = prefix_of(range->ns, range->prefix, room, &scan.prefix);

	if (rc < 0)
		return rc;
	if (listing.each_entry && !listing.is_stored && !range->revision)
		listing.control = control;
	scan.user = malloc(sizeof listing);
	if (!scan.user)
		return weft_set_error(WEFT_ENOMEM, "no memory for a list");
	memcpy(scan.user, &listing, sizeof listing);
	rc = weft__client_scan(control, &scan, deadline_ns);
	if (rc < 0)
		free(scan.user);
	return rc;
}

static void end_wait(int status, uint64_t as_of, void *user)
{
	struct listing_wait *waiter = user;

	if (status >= 0 && waiter->as_of)
		*waiter->as_of = as_of;
	weft__client_wait_end(status, &waiter->wait);
}

static int run(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
	       struct range_listing listing, uint64_t *as_of)
{
	struct listing_wait waiter = {.as_of = as_of};
	int rc = weft__client_wait_begin(control, &waiter.wait);

	listing.end = end_wait;
	listing.end_user = &waiter;
	if (rc == 0)
		rc = start(control, range, deadline_ns, listing);
	return rc < 0 ? rc : weft__client_wait(control, &waiter.wait);
}

int weft_config_list(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
		     weft_config_entry_fn *each, void *user, uint64_t *as_of)
{
	return run(control, range, deadline_ns, (struct range_listing){.each_entry = each, .user = user}, as_of);
}

int weft__client_list_stored(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
			     weft_config_entry_fn *each, void *user, uint64_t *as_of)
{
	return run(control, range, deadline_ns,
		   (struct range_listing){.each_entry = each, .user = user, .is_stored = true}, as_of);
}

int weft_config_list_async(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
			   weft_config_entry_fn *each, weft_config_end_fn *end, void *user)
{
	return start(control, range, deadline_ns, (struct range_listing){each, NULL, end, user, .end_user = user});
}

int weft_config_history(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
			weft_config_change_fn *each, void *user, uint64_t *as_of)
{
	return run(control, range, deadline_ns, (struct range_listing){.each_change = each, .user = user}, as_of);
}

int weft_config_history_async(struct weft_control *control, const struct weft_config_range *range, uint64_t deadline_ns,
			      weft_config_change_fn *each, weft_config_end_fn *end, void *user)
{
	return start(control, range, deadline_ns, (struct range_listing){NULL, each, end, user, .end_user = user});
}

static void tell(int status, const Pb__Change *message, bool more, const struct client_watcher *watcher)
{
	weft_config_watch_fn *on_change = (weft_config_watch_fn *)watcher->callback;
	struct weft_config_change change;
	struct staged_lookup staged;

	if (status < 0) {
		on_change(status, NULL, watcher->user);
	} else if (translate(message, message->revision, &change) < 0) {
		weft__client_watch_fail(watcher, -WEFT_EPROTO);
	} else {
		change.more = more;
		stage(weft__client_watch_control(watcher), message, &staged, &change.entry.value);
		on_change(0, &change, watcher->user);
	}
}

/* A struct weft_config_watch is a struct client_watch by another name. */
int weft_config_watch(struct weft_control *control, const char *ns, const char *prefix, uint64_t from_revision,
		      weft_config_watch_fn *on_change, void *user, struct weft_config_watch **out)
{
	struct client_watcher watcher = {tell, (void (*)(void))on_change, user};
	char room[KEY_MAX_BYTES];
	struct key key;
	int rc = prefix_of(ns, prefix, room, &key);

	return rc < 0 ? rc : weft__client_watch(control, key, from_revision, watcher, (struct client_watch **)out);
}

void weft_config_watch_close(struct weft_config_watch **watch)
{
	weft__client_watch_close((struct client_watch **)watch);
}
