/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a lease. Its time is counted from when a renewal was asked for, which is before any member begins to count.
 */
#include "client/client.h"

#include <inttypes.h>
#include <stdlib.h>

#define RETRY_NS UINT64_C(10000000)

struct weft_config_keeper {
	struct weft_control *control;
	struct weft_worker *worker;
	struct client_observer observer;
	struct weft_timer renewal, doubt; /* the second is set while it is known to be held */
	uint64_t lease, asked_ns;
	weft_control_done_fn *on_status;
	void *user;
};

/* The last thing that is done with a keeper, since this may close it. */
static void tell(struct weft_config_keeper *keeper, int status)
{
	if (keeper->on_status)
		keeper->on_status(status, keeper->user);
}

static void give_up(struct weft_config_keeper *keeper, int status)
{
	weft_timer_cancel(keeper->worker, &keeper->doubt);
	tell(keeper, status);
}

static void on_doubt(struct weft_timer *timer, void *user)
{
	struct weft_config_keeper *keeper = user;

	(void)timer;
	tell(keeper,
	     weft_set_error(WEFT_ETIMEDOUT, "lease %" PRIu64 " could not be renewed in time, and may have ended",
			    keeper->lease));
}

static void on_renewed(int status, const Pb__Result *result, const struct client_then *then)
{
	struct weft_config_keeper *keeper = then->user;
	uint64_t now_ns = weft_worker_renew_now(keeper->worker);
	bool was_held = weft_timer_is_set(&keeper->doubt);

	if (status == -WEFT_EACCES || (status == -WEFT_EEXPIRED && result && !result->no_session)) {
		give_up(keeper, status);
		return;
	}
	if (status < 0 || !result) {
		weft_timer_set(keeper->worker, &keeper->renewal, now_ns + RETRY_NS);
		return;
	}
	weft_timer_set(keeper->worker, &keeper->renewal, keeper->asked_ns + result->ttl_ns / 3);
	if (now_ns >= keeper->asked_ns + result->ttl_ns)
		return; /* so late that it proves nothing */
	weft_timer_set(keeper->worker, &keeper->doubt, keeper->asked_ns + result->ttl_ns);
	if (!was_held)
		tell(keeper, 0);
}

static void renew(struct weft_timer *timer, void *user)
{
	struct weft_config_keeper *keeper = user;
	Pb__Command command = PB__COMMAND__INIT;
	int rc;

	command.what_case = PB__COMMAND__WHAT_RENEW;
	command.renew = keeper->lease;
	keeper->asked_ns = weft_worker_renew_now(keeper->worker);
	rc = weft__client_command(keeper->control, &command, WEFT_NEVER,
				  (struct client_then){on_renewed, NULL, keeper});
	if (rc == -WEFT_EUNREACHABLE)
		give_up(keeper, rc);
	else if (rc < 0)
		weft_timer_set(keeper->worker, timer, keeper->asked_ns + RETRY_NS);
}

/* In the new cluster another may have at once what the lease has guarded. */
static void on_stranded(struct client_observer *observer)
{
	struct weft_config_keeper *keeper = WEFT_CONTAINER_OF(observer, struct weft_config_keeper, observer);

	if (weft_timer_is_set(&keeper->renewal))
		weft_timer_set(keeper->worker, &keeper->renewal, 0);
}

static void on_close(struct client_observer *observer)
{
	struct weft_config_keeper *keeper = WEFT_CONTAINER_OF(observer, struct weft_config_keeper, observer);

	weft_config_keeper_close(&keeper);
}

int weft_config_lease_keep(struct weft_control *control, uint64_t lease, weft_control_done_fn *on_status, void *user,
			   struct weft_config_keeper **out)
{
	struct weft_config_keeper *keeper;
	int rc = weft__control_check(control);

	if (rc < 0)
		return rc;
	keeper = malloc(sizeof *keeper);
	if (!keeper)
		return weft_set_error(WEFT_ENOMEM, "no memory to keep a lease");
	*keeper = (struct weft_config_keeper){
		.control = control,
		.worker = weft_control_worker(control),
		.observer = {.on_close = on_close, .on_stranded = on_stranded},
		.lease = lease,
		.on_status = on_status,
		.user = user,
	};
	weft_timer_init(&keeper->renewal, renew, keeper);
	weft_timer_init(&keeper->doubt, on_doubt, keeper);
	weft__client_observe(control, &keeper->observer);
	renew(&keeper->renewal, keeper);
	*out = keeper;
	return 0;
}

void weft_config_keeper_close(struct weft_config_keeper **keeper_ptr)
{
	struct weft_config_keeper *keeper = *keeper_ptr;

	if (!keeper)
		return;
	*keeper_ptr = NULL;
	weft__client_forget(keeper->control, keeper);
	weft_timer_cancel(keeper->worker, &keeper->renewal);
	weft_timer_cancel(keeper->worker, &keeper->doubt);
	weft_list_remove(&keeper->observer.link);
	free(keeper);
}
