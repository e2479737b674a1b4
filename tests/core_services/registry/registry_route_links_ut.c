/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a route's senders have accepted survives the changes that the program cannot see: a link that reopens, or an instance that
 * gets no new calls.
 */
#include "channel/sender.h"
#include "client/route.h"
#include "link/idle.h"
#include "party.h"

static struct party *caller, *server;
static struct weft_route *route;
static struct weft_sender *sender;
static unsigned int succeeded, failed;

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply, (void)user;
	++*(status == 0 ? &succeeded : &failed);
}

static void on_done(struct weft_op *op, int status, void *user)
{
	(void)op;
	on_reply(NULL, status, user);
}

static void begin(void)
{
	struct weft_route_opts opts;

	parties_begin();
	caller = party_open(0), server = party_open(0);
	succeeded = failed = 0;
	server->opts.load_max = 1;
	party_register(server, "it");
	weft_route_opts_init(&opts, sizeof opts);
	opts.filter = available;
	CU_ASSERT_EQUAL_FATAL(weft_route_open(caller->control, caller->channel, "it", &opts, &route), 0);
	EVENTUALLY(weft_route_pick(route, &sender, NULL) == 0);
}

static void expect_one_success(void)
{
	EVENTUALLY(succeeded + failed == 1);
	CU_ASSERT_EQUAL(failed, 0);
	weft_route_close(&route);
	parties_end();
}

static bool close_idle_link(void)
{
	if (sender->link->state == WEFT__LINK_DORMANT)
		return true;
	weft__idle_close_one(sender->context);
	return false;
}

/* As when another route to the same server has just sent a request. */
static void a_request_waits_for_a_link_that_is_already_reopening(void)
{
	begin();
	EVENTUALLY(close_idle_link());
	weft__link_wake(sender->link);
	CU_ASSERT_EQUAL_FATAL(weft_route_request(route, "?", 1, WEFT_NEVER, on_reply, NULL, NULL), 0);
	expect_one_success();
}

static void a_picked_request_is_answered_although_its_instance_reports_too_much_load(void)
{
	begin();
	server->holds = true;
	CU_ASSERT_EQUAL(weft_request(sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL), 0);
	EVENTUALLY(server->held_count == 1);
	CU_ASSERT_EQUAL(weft_registry_report_load(server->control, "it", 2), 0);
	EVENTUALLY(weft_route_pick(route, &sender, NULL) == -WEFT_ENOENT);
	party_release(server);
	expect_one_success();
}

static void an_instance_keeps_its_sender_while_its_load_goes_up_and_down(void)
{
	struct weft_sender *again;

	begin();
	server->holds = true;
	CU_ASSERT_EQUAL(weft_request(sender, "?", 1, WEFT_NEVER, on_reply, NULL, NULL), 0);
	EVENTUALLY(server->held_count == 1);
	CU_ASSERT_EQUAL(weft_registry_report_load(server->control, "it", 2), 0);
	EVENTUALLY(weft_route_pick(route, &again, NULL) == -WEFT_ENOENT);
	CU_ASSERT_EQUAL(weft_registry_report_load(server->control, "it", 0), 0);
	EVENTUALLY(weft_route_pick(route, &again, NULL) == 0);
	CU_ASSERT_PTR_EQUAL(again, sender);
	party_release(server);
	expect_one_success();
}

static void ignore(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
}

static void a_picked_message_is_delivered_although_its_instance_drains(void)
{
	struct weft_send_opts how = WEFT_SEND_OPTS_INIT;

	begin();
	weft_channel_handle(server->channel, NULL, NULL);
	how.completion = WEFT_DELIVERED;
	how.done = on_done;
	CU_ASSERT_EQUAL(weft_sendv(sender, &(struct iovec){(void *)"?", 1}, 1, &how), 0);
	CU_ASSERT_EQUAL(weft_registry_drain_async(caller->control, "it", 0, true, WEFT_NEVER, NULL, NULL), 0);
	EVENTUALLY(weft_route_pick(route, &sender, NULL) == -WEFT_ENOENT);
	weft_channel_handle(server->channel, ignore, NULL);
	EVENTUALLY(weft_list_empty(&route->targets));
	expect_one_success();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_request_waits_for_a_link_that_is_already_reopening),
		SUITE_CASE(a_picked_request_is_answered_although_its_instance_reports_too_much_load),
		SUITE_CASE(an_instance_keeps_its_sender_while_its_load_goes_up_and_down),
		SUITE_CASE(a_picked_message_is_delivered_although_its_instance_drains),
	};

	return parties_main("registry_route_links", cases, SUITE_COUNT(cases), argc, argv);
}
