/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Watches. The member sends one stream of changes for all of them, which goes back when a new watch begins in the past. Each watch
 * knows up to which revision it has been told all, takes from the stream only what is later, and asks the next member for just that.
 * A revision is handed out only when it is whole, so that number says everything.
 */
#include "client/control_private.h"

#include <stdlib.h>

#define ASKED_MAX 1024u

struct client_watch {
	struct prefix_entry entry;
	uint64_t seen; /* while it is active: or the progress of all, if that is later */
	uint64_t last; /* which change of the pending revision is the last for it */
	struct client_watcher watcher;
	bool over, closed; /* it is told nothing more; the application has let go of it */
	bool asked;
	bool from_now; /* and there has been no member yet to say when that is */
	struct weft_list link;
	struct weft_control *control;
	uint32_t len_bytes;
	char prefix[];
};

static struct client_watch *first_of(struct weft_list *list)
{
	return weft_list_empty(list) ? NULL : WEFT_CONTAINER_OF(list->next, struct client_watch, link);
}

static void move(struct client_watch *watch, struct weft_list *to)
{
	weft_list_remove(&watch->link);
	weft_list_push_back(to, &watch->link);
}

void weft__watches_init(struct watches *watches)
{
	weft_list_init(&watches->unsent);
	weft_list_init(&watches->asked);
	weft_list_init(&watches->active);
	weft_list_init(&watches->leaving);
	weft_list_init(&watches->ended);
	watches->pending.max_bytes = SIZE_MAX / 4; /* a revision may delete all that there is */
}

int weft__client_watch(struct weft_control *control, struct key prefix, uint64_t from_revision,
		       struct client_watcher watcher, struct client_watch **out)
{
	struct client_watch *watch;
	int rc = weft__control_check(control);

	if (rc < 0)
		return rc;
	watch = calloc(1, sizeof *watch + prefix.len_bytes);
	if (!watch)
		return weft_set_error(WEFT_ENOMEM, "no memory for a watch");
	watch->control = control;
	watch->watcher = watcher;
	watch->len_bytes = (uint32_t)prefix.len_bytes;
	memcpy(watch->prefix, prefix.data, prefix.len_bytes);
	if (from_revision)
		watch->seen = from_revision - 1;
	else
		watch->from_now = !weft__views_revision(&control->views, &watch->seen);
	weft_list_push_back(&control->watches.unsent, &watch->link);
	control->stirred = true;
	*out = watch;
	return 0;
}

void weft__client_watch_close(struct client_watch **watch_ptr)
{
	struct client_watch *watch = *watch_ptr;

	if (!watch)
		return;
	*watch_ptr = NULL;
	watch->over = watch->closed = true;
	if (!watch->asked) /* else it keeps its place for the member's answer */
		move(watch, &watch->control->watches.leaving);
	watch->control->stirred = true;
}

static void fail(struct client_watch *watch, int status)
{
	move(watch, &watch->control->watches.leaving);
	if (watch->over)
		return;
	watch->over = true;
	watch->watcher.tell(weft__control_explain(watch->control, status), NULL, false, &watch->watcher);
}

void weft__client_watch_fail(const struct client_watcher *watcher, int status)
{
	fail(WEFT_CONTAINER_OF(watcher, struct client_watch, watcher), status);
}

struct weft_control *weft__client_watch_control(const struct client_watcher *watcher)
{
	return WEFT_CONTAINER_OF(watcher, struct client_watch, watcher)->control;
}

static void let_go(struct weft_control *control)
{
	struct watches *watches = &control->watches;

	WEFT_LIST_FOR_EACH(at, &watches->leaving) {
		struct client_watch *watch = WEFT_CONTAINER_OF(at, struct client_watch, link);

		if (watch->entry.prefix && control->connected)
			weft__frames_put(&control->outbox, (struct frame){FRAME_UNWATCH, 0, watch->len_bytes, 0},
					 watch->prefix);
		weft__prefixes_remove(&watches->prefixes, &watch->entry);
		weft_list_remove(at);
		if (watch->closed || control->closing)
			free(watch);
		else
			weft_list_push_back(&watches->ended, at);
	}
}

void weft__watches_send(struct weft_control *control)
{
	struct watches *watches = &control->watches;
	struct client_watch *watch;

	let_go(control);
	while (control->connected && watches->asked_count < ASKED_MAX && (watch = first_of(&watches->unsent))) {
		if (watch->from_now && !control->views.has_first)
			return;
		if (watch->from_now)
			watch->seen = control->views.first_revision;
		weft__frames_put(&control->outbox, (struct frame){FRAME_WATCH, 0, watch->len_bytes, watch->seen + 1},
				 watch->prefix);
		watch->from_now = false;
		watch->asked = true;
		watches->asked_count++;
		move(watch, &watches->asked);
	}
}

static void drop_pending(struct watches *watches)
{
	weft__frames_consume(&watches->pending, frames_len(&watches->pending));
	watches->pending_count = watches->pending_revision = 0;
}

/* What comes after this revision will be sent, or sent again. */
static void rewind_to(struct watches *watches, uint64_t revision)
{
	if (revision < watches->pending_revision)
		drop_pending(watches);
	if (revision >= watches->progress)
		return;
	WEFT_LIST_FOR_EACH(at, &watches->active) {
		struct client_watch *watch = WEFT_CONTAINER_OF(at, struct client_watch, link);

		if (watch->seen < watches->progress)
			watch->seen = watches->progress;
	}
	watches->progress = revision;
}

static int on_watching(struct watches *watches, int status)
{
	struct client_watch *watch = first_of(&watches->asked);

	if (!watch)
		return -WEFT_EPROTO;
	if (status == 0) {
		if (weft__prefixes_add(&watches->prefixes, (struct key){watch->prefix, watch->len_bytes},
				       &watch->entry) < 0)
			return -WEFT_ENOMEM;
		rewind_to(watches, watch->seen);
	}
	watch->asked = false;
	watches->asked_count--;
	if (status < 0 || watch->over)
		fail(watch, status);
	else
		move(watch, &watches->active);
	return 0;
}

static void fan_out(struct watches *watches, const Pb__Change *change, uint64_t index, bool tell)
{
	struct key key = {change->key, strlen(change->key)};
	struct weft_list *entries;

	for (struct prefix_cursor cursor = {0}; (entries = weft__prefixes_match(&watches->prefixes, key, &cursor));)
		WEFT_LIST_FOR_EACH(at, entries) {
			struct client_watch *watch = WEFT_CONTAINER_OF(at, struct client_watch, entry.link);

			if (!tell)
				watch->last = index;
			else if (!watch->over && watch->seen < change->revision)
				watch->watcher.tell(0, change, watches->pending_count > 1 && watch->last > index,
						    &watch->watcher);
		}
}

static int go_through_pending(struct weft_control *control, bool tell)
{
	struct frames rest = control->watches.pending;
	const uint8_t *body;
	struct frame frame;

	for (uint64_t index = 0; weft__frames_next(&rest, &frame, &body) == 0; index++) {
		Pb__Change *change = pb__change__unpack(weft__scratch_reset(&control->unpacked), frame.len_bytes, body);

		if (!change || change->revision != frame.number || strlen(change->key) > KEY_MAX_BYTES)
			return -WEFT_EPROTO;
		fan_out(&control->watches, change, index, tell);
	}
	return 0;
}

static int on_progress(struct weft_control *control, uint64_t revision)
{
	struct watches *watches = &control->watches;

	if (revision < watches->pending_revision || revision < watches->progress)
		return -WEFT_EPROTO;
	weft__views_advance(&control->views, watches->pending_revision);
	if ((watches->pending_count > 1 && go_through_pending(control, false) < 0) ||
	    go_through_pending(control, true) < 0)
		return -WEFT_EPROTO;
	drop_pending(watches);
	watches->progress = revision;
	return 0;
}

static int on_change(struct watches *watches, const struct frame *frame, const uint8_t *body)
{
	if (frame->number <= watches->progress ||
	    (watches->pending_count && frame->number != watches->pending_revision))
		return -WEFT_EPROTO;
	watches->pending_revision = frame->number;
	watches->pending_count++;
	weft__frames_put(&watches->pending, *frame, body);
	return watches->pending.overflowed ? -WEFT_ENOMEM : 0;
}

static void on_compacted(struct watches *watches, uint64_t revision)
{
	struct client_watch *watch;
	struct weft_list unchecked; /* a callback may close any of them */

	rewind_to(watches, 0);
	weft_list_init(&unchecked);
	list_prepend_all(&unchecked, &watches->active);
	while ((watch = first_of(&unchecked)))
		if (watch->seen < revision)
			fail(watch, -WEFT_ECOMPACTED);
		else
			move(watch, &watches->active);
}

int weft__watches_handle(struct weft_control *control, const struct frame *frame, const uint8_t *body)
{
	switch (frame->kind) {
	case FRAME_WATCHING:
		return on_watching(&control->watches, -frame->code);
	case FRAME_CHANGE:
		return on_change(&control->watches, frame, body);
	case FRAME_PROGRESS:
		return on_progress(control, frame->number);
	case FRAME_COMPACTED:
		on_compacted(&control->watches, frame->number);
		return 0;
	default:
		return -WEFT_EPROTO;
	}
}

void weft__watches_recall(struct weft_control *control)
{
	struct watches *watches = &control->watches;
	struct client_watch *watch;

	rewind_to(watches, 0);
	weft__frames_clear(&watches->pending);
	while ((watch = first_of(&watches->active)) || (watch = first_of(&watches->asked))) {
		weft__prefixes_remove(&watches->prefixes, &watch->entry);
		watch->asked = false;
		move(watch, watch->over ? &watches->leaving : &watches->unsent);
	}
	watches->asked_count = 0;
	let_go(control);
}

void weft__watches_fail_all(struct weft_control *control, int status)
{
	struct client_watch *watch;

	while ((watch = first_of(&control->watches.unsent)))
		fail(watch, status);
}

void weft__watches_close(struct weft_control *control)
{
	weft__watches_recall(control);
	list_prepend_all(&control->watches.leaving, &control->watches.unsent);
	list_prepend_all(&control->watches.leaving, &control->watches.ended);
	let_go(control);
}
