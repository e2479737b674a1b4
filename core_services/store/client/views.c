/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Local reads by any thread, while the owner goes from one member's view to another's. Readers count themselves in and out, each
 * in a cache line that it seldom shares; a view that has been replaced is unmapped when each count has been seen at zero.
 */
#include "client/control_private.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <weft/os.h>

struct unmapping {
	struct views *views;
	struct view *view;
	bool has_earlier;
	pthread_t earlier;
};

static void unmap(struct views *views, struct view *view)
{
	for (unsigned int i = 0; i < READER_STRIPES; i++)
		/* pairs with both changes of the count in weft__client_read */
		while (atomic_load_explicit(&views->readers[i].count, memory_order_seq_cst))
			usleep(100);
	weft__view_close(&view);
}

static void *unmapper(void *argument)
{
	struct unmapping *job = argument;

	unmap(job->views, job->view);
	if (job->has_earlier)
		pthread_join(job->earlier, NULL);
	free(job);
	return NULL;
}

/* Not on the worker, if that can be helped: the last to unmap the memory of a dead member frees all of it. */
static void retire(struct views *views, struct view *view)
{
	struct unmapping *job = view ? malloc(sizeof *job) : NULL;
	pthread_t thread;
	bool started = false;

	if (job) {
		*job = (struct unmapping){views, view, views->has_unmapper, views->unmapper};
		started = weft_thread_start(unmapper, job, 0, &thread) == 0;
	}
	if (started) {
		views->has_unmapper = true;
		views->unmapper = thread;
	} else if (view) {
		free(job);
		unmap(views, view);
	}
}

static void raise_floor(struct views *views, uint64_t revision)
{
	uint64_t floor = atomic_load_explicit(&views->floor, memory_order_relaxed);

	while (floor < revision)
		/* who sees it finds the view so far too; pairs with the acquire in read_view */
		if (atomic_compare_exchange_weak_explicit(&views->floor, &floor, revision, memory_order_release,
							  memory_order_relaxed))
			return;
}

void weft__views_release(struct views *views)
{
	retire(views, views->replaced);
	views->replaced = NULL;
}

void weft__views_advance(struct views *views, uint64_t revision)
{
	if (views->next &&
	    weft__view_revision(views->next) >= atomic_load_explicit(&views->floor, memory_order_relaxed)) {
		weft__views_release(views);
		/* a reader has either been counted or gets the new one; pairs with the load in read_view */
		views->replaced = atomic_exchange_explicit(&views->view, views->next, memory_order_seq_cst);
		/* pairs with the acquire in read_view */
		atomic_store_explicit(&views->attended, true, memory_order_release);
		views->next = NULL;
	}
	raise_floor(views, revision);
}

void weft__views_change(struct views *views, struct view *view)
{
	atomic_store_explicit(&views->attended, false, memory_order_relaxed);
	retire(views, views->next);
	views->next = view;
	if (view && !views->has_first) {
		views->has_first = true;
		views->first_revision = weft__view_revision(view);
		raise_floor(views, views->first_revision);
	}
	weft__views_advance(views, 0);
}

bool weft__views_revision(struct views *views, uint64_t *out)
{
	const struct view *view = atomic_load_explicit(&views->view, memory_order_relaxed);

	if (view)
		raise_floor(views, weft__view_revision(view));
	*out = atomic_load_explicit(&views->floor, memory_order_relaxed);
	return view != NULL;
}

/* The coarse clock is a word in memory, whatever the kernel's source of time. */
static bool is_fresh(const struct view *view)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
	return (uint64_t)now.tv_sec * 1000 * CLIENT_MS + (uint64_t)now.tv_nsec < weft__view_valid_until_ns(view);
}

bool weft__views_are_fresh(const struct views *views)
{
	if (views->next)
		return is_fresh(views->next);
	return atomic_load_explicit(&views->attended, memory_order_relaxed) &&
	       is_fresh(atomic_load_explicit(&views->view, memory_order_relaxed));
}

void weft__views_close(struct views *views)
{
	struct view *view = atomic_load_explicit(&views->view, memory_order_relaxed);

	if (views->has_unmapper)
		pthread_join(views->unmapper, NULL);
	weft__view_close(&view);
	weft__view_close(&views->next);
	weft__view_close(&views->replaced);
}

static int read_view(struct views *views, bool allow_stale, client_read_fn *look, void *user)
{
	/* pairs with the release in raise_floor */
	uint64_t floor = atomic_load_explicit(&views->floor, memory_order_acquire);
	/* pairs with the release in weft__views_advance */
	bool attended = atomic_load_explicit(&views->attended, memory_order_acquire);
	/* pairs with the exchange in weft__views_advance */
	struct view *view = atomic_load_explicit(&views->view, memory_order_seq_cst);
	struct view_read read;
	int found, rc, tries = 0;

	if (!view)
		return weft_set_error(WEFT_ESTALE, "there is nothing to read yet: no member here has joined a cluster");
	if (!allow_stale && !(attended && is_fresh(view)))
		return weft_set_error(
			WEFT_ESTALE,
			"the member hears no leader, has exited or is stalled, so its data may be stale: wait, or allow stale reads");
	do {
		weft__view_begin(view, &read);
		if (read.revision < floor)
			return weft_set_error(WEFT_ESTALE, "the member is still behind the previous member: try again");
		found = look(&read, user);
	} while ((rc = weft__view_end(&read)) == -WEFT_EAGAIN && ++tries < VIEW_TRIES);
	if (rc == -WEFT_ENOMEM)
		return weft_set_error(rc, "the store has outgrown the addresses reserved for it: connect again");
	if (rc < 0)
		return weft_set_error(rc, "the member's memory cannot be read: %s", weft_error_text(rc));
	raise_floor(views, read.revision);
	return found;
}

int weft__client_read(struct weft_control *control, bool allow_stale, client_read_fn *look, void *user)
{
	uint64_t stripe = ((uint64_t)pthread_self() >> 12) * UINT64_C(0x9e3779b97f4a7c15) /
			  (UINT64_MAX / READER_STRIPES + 1);
	_Atomic unsigned int *count = &control->views.readers[stripe].count;
	int rc;

	if (weft_worker_forked(control->worker))
		return weft__control_check(control);
	/* before the view is loaded; pairs with the load in unmap */
	atomic_fetch_add_explicit(count, 1, memory_order_seq_cst);
	rc = read_view(&control->views, allow_stale, look, user);
	/* pairs with the load in unmap */
	atomic_fetch_sub_explicit(count, 1, memory_order_release);
	return rc;
}
