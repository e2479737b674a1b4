/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The slips that are easy to make with a connection are errors, and do no harm.
 */
#include "rig.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <weft/registry.h>

static unsigned int refusals;

static void try_to_wait(void)
{
	struct weft_control_opts opts = rig_opts();
	struct weft_control *other;

	IS(weft_control_sync(rig.control, SOON), -WEFT_EINVAL);
	SAYS("_async");
	IS(weft_control_open(&opts, SOON, &other), -WEFT_EINVAL);
	refusals++;
}

/* As the handlers of channels are called. */
static unsigned int in_poller(void *poller)
{
	weft_worker_remove_poller(rig.worker, poller);
	try_to_wait();
	return 1;
}

static void in_timer(struct weft_timer *timer, void *user)
{
	(void)timer, (void)user;
	try_to_wait();
}

static void in_watch(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	(void)events, (void)user;
	weft_worker_remove_fd(rig.worker, watch);
	try_to_wait();
}

static void in_message(struct weft_worker *worker, const struct weft_message *message)
{
	(void)worker, (void)message;
	try_to_wait();
}

void no_call_waits_inside_any_callback_of_its_worker(void)
{
	struct weft_fd_watch watch = {.fd = eventfd(1, EFD_CLOEXEC), .events = EPOLLIN, .ready = in_watch};
	struct weft_poller poller = {.poll = in_poller, .user = &poller};
	struct weft_timer timer;

	rig_begin();
	weft_worker_add_poller(rig.worker, &poller);
	weft_timer_init(&timer, in_timer, NULL);
	weft_timer_set(rig.worker, &timer, 0);
	OK(weft_worker_add_fd(rig.worker, &watch));
	OK(weft_worker_post(rig.worker, &(struct weft_message){.run = in_message}));
	UNTIL(refusals == 4);
	OK(weft_control_sync(rig.control, SOON));
	close(watch.fd);
	rig_end();
}

static void *act_as_owner(void *unused)
{
	struct weft_config_keeper *keeper;
	struct weft_config_watch *watch;

	IS(create_async(rig.control, 1, NULL), -WEFT_EINVAL);
	SAYS("another thread");
	IS(weft_control_sync(rig.control, SOON), -WEFT_EINVAL);
	IS(weft_config_watch(rig.control, "n", "", 0, follow, NULL, &watch), -WEFT_EINVAL);
	IS(weft_config_lease_keep(rig.control, 1, NULL, NULL, &keeper), -WEFT_EINVAL);
	IS(weft_registry_register_async(rig.control, "it", NULL, SOON, NULL, NULL), -WEFT_EINVAL);
	IS(weft_registry_report_load(rig.control, "it", 1), -WEFT_EINVAL);
	IS(number_at(rig.control, "a", WEFT_CONFIG_STALE), 1);
	return unused;
}

void a_thread_that_is_not_the_owner_can_only_read(void)
{
	pthread_t thread;

	rig_begin();
	set_number(rig.control, "a", 1);
	HOLDS(pthread_create(&thread, NULL, act_as_owner, NULL) == 0 && pthread_join(thread, NULL) == 0);
	rig_end();
}

static void close_again(int status, void *control)
{
	IS(status, -WEFT_ECLOSED);
	weft_control_close(control);
}

void a_connection_that_is_closed_while_it_closes_is_freed_once(void)
{
	rig_begin();
	OK(weft_control_sync_async(rig.control, WEFT_NEVER, close_again, &rig.control));
	rig_end();
}

void a_forgotten_prefix_or_an_unknown_flag_deletes_nothing(void)
{
	struct weft_config_op op = {.action = WEFT_CONFIG_DELETE_PREFIX};
	struct weft_config_txn txn = {"n", .ops = &op, .op_count = 1};

	rig_begin();
	set_number(rig.control, "a", 1);
	IS(weft_config_commit(rig.control, &txn, SOON, NULL), -WEFT_EINVAL);
	op.path = "";
	txn.flags = 1u << 31;
	IS(weft_config_commit(rig.control, &txn, SOON, NULL), -WEFT_EINVAL);
	IS(number_at(rig.control, "a", WEFT_CONFIG_STALE), 1);
	rig_end();
}
