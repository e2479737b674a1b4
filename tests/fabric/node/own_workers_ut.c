/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two nodes with several threads of their own, and a network between them: each worker asks, and each answers.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/weft.h>

#define WORKERS 3u
#define ROUNDS 20u

static struct weft_node *near, *far;
static struct weft_channel *questions;
static _Atomic unsigned int wrong, served; /* a bit for each worker that has */
static struct asker {
	struct weft_worker *worker;
	struct weft_sender *sender;
	char question[5000];
	bool waits;
	_Atomic unsigned int answers;
} askers[WORKERS];

static void answer(struct weft_rx *rx, void *user)
{
	(void)user;
	for (unsigned int i = 0; i < WORKERS; i++)
		if (rx->worker == weft_node_worker(far, i))
			atomic_fetch_or_explicit(&served, 1u << i, memory_order_relaxed);
	if (weft_reply(rx, rx->data, rx->len_bytes) < 0)
		weft_reply_error(rx, -WEFT_EAGAIN); /* there may be no memory at first */
}

static void on_answer(struct weft_rx *reply, int status, void *user)
{
	struct asker *asker = user;
	bool right;

	asker->waits = false;
	if (status < 0)
		return;
	right = reply->worker == asker->worker && reply->len_bytes == sizeof asker->question &&
		memcmp(reply->data, asker->question, sizeof asker->question) == 0;
	atomic_fetch_add_explicit(right ? &asker->answers : &wrong, 1, memory_order_relaxed);
}

static void ask(struct weft_worker *worker, const struct weft_message *message)
{
	struct asker *asker = message->with.pointers[0];

	if (asker->waits || atomic_load_explicit(&asker->answers, memory_order_relaxed) == ROUNDS)
		return;
	if (asker->sender || weft_sender_open(worker, questions, "far", NULL, &asker->sender) == 0)
		asker->waits = weft_request(asker->sender, asker->question, sizeof asker->question, WEFT_NEVER,
					    on_answer, asker, NULL) == 0;
}

/* Has each ask once more; whether all have their answers. */
static bool all_ask(void)
{
	bool done = true;

	for (unsigned int i = 0; i < WORKERS; i++) {
		struct weft_message message = {.run = ask, .with.pointers = {&askers[i]}};

		(void)weft_worker_post(askers[i].worker, &message);
		done &= atomic_load_explicit(&askers[i].answers, memory_order_relaxed) == ROUNDS;
	}
	return done;
}

static void visit(const struct weft_node_opts *opts)
{
	CU_ASSERT_EQUAL_FATAL(weft_node_open(opts, &near), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(near, "questions", NULL, &questions), 0);
	memset(askers, 0, sizeof askers);
	for (unsigned int i = 0; i < WORKERS; i++) {
		askers[i].worker = weft_node_worker(near, i);
		memset(askers[i].question, 'a' + (int)i, sizeof askers[i].question);
	}
	CU_ASSERT_TRUE(PATIENCE_UNTIL(usleep(1000), all_ask()));
	weft_node_close(&near);
}

static void talk(const char *listen, const char *share)
{
	char near_dir[] = "/tmp/weft-near-XXXXXX", far_dir[] = "/tmp/weft-far-XXXXXX", peers[160] = "far=";
	struct weft_channel *channel;
	struct weft_node_opts opts;

	CU_ASSERT_TRUE_FATAL(mkdtemp(near_dir) && mkdtemp(far_dir)); /* so that shared memory is no way */
	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = WORKERS;
	opts.security = "none";
	opts.listen = listen;
	opts.share = share;
	opts.name = "far";
	opts.runtime_dir = far_dir;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &far), 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(far, "questions", NULL, &channel), 0);
	weft_channel_handle(channel, answer, NULL);
	CU_ASSERT_EQUAL_FATAL(weft_node_address(far, 0, peers + strlen(peers), sizeof peers - strlen(peers)), 0);
	opts.name = "near";
	opts.runtime_dir = near_dir;
	opts.peers = peers;
	atomic_store_explicit(&served, 0, memory_order_relaxed);
	/* Which worker answers is drawn for each that asks. */
	CU_ASSERT_TRUE(PATIENCE_UNTIL(visit(&opts),
				      atomic_load_explicit(&served, memory_order_relaxed) == (1u << WORKERS) - 1));
	weft_node_close(&(struct weft_node *){far}); /* its workers read far until they have ended */
	CU_ASSERT_EQUAL(atomic_load_explicit(&wrong, memory_order_relaxed), 0);
	CU_ASSERT_EQUAL(rmdir(near_dir) | rmdir(far_dir), 0);
}

static void all_talk_over_udp(void)
{
	talk("udp:127.0.0.1:0", NULL);
}

static void all_talk_through_members(void)
{
	talk("member:", "udp:127.0.0.1:0");
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(all_talk_over_udp),
		SUITE_CASE(all_talk_through_members),
	};

	return suite_main("own workers on a network", cases, SUITE_COUNT(cases), argc, argv);
}
