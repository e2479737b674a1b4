/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The two nodes of tests of links that go on by another path.
 */
#include "moving.h"

#include <CUnit/Basic.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>

/* From the runner, too, but these lines are the workers', and those are ours. */
static void on_line(enum weft_log_level level, const char *component, const char *line, void *user)
{
	struct moving *moving = user;

	(void)component;
	/* Where a node is closed, the two have threads of their own. */
	__atomic_fetch_add(&moving->on_udp, strstr(line, "goes on driver udp") != NULL, __ATOMIC_RELAXED);
	__atomic_fetch_add(&moving->on_first, strstr(line, "goes on driver fault+") != NULL, __ATOMIC_RELAXED);
	__atomic_fetch_add(&moving->broken, strstr(line, "path broken") != NULL, __ATOMIC_RELAXED);
	/* If turns are slow, the path times out before the failback has polled its probe for the last time. */
	__atomic_fetch_add(&moving->silent, strstr(line, "carries no data") || strstr(line, "the path is given up"),
			   __ATOMIC_RELAXED);
	__atomic_fetch_add(&moving->reached, strstr(line, "answers at address 1") != NULL, __ATOMIC_RELAXED);
	__atomic_fetch_add(&moving->unreached, level == WEFT_LOG_WARN && strstr(line, "not reached at udp:127.0.0.1:"),
			   __ATOMIC_RELAXED);
}

static void on_event(struct weft_sender *at, enum weft_sender_event event, int cause, void *user)
{
	struct moving *moving = user;

	(void)at;
	(void)cause;
	moving->lost += event == WEFT_SENDER_LOST || event == WEFT_SENDER_FAILED;
}

void moving_turn(struct moving *moving)
{
	if (moving->near_node)
		weft_worker_poll(moving->near_worker);
	if (moving->far_node)
		weft_worker_poll(moving->far_worker);
}

void moving_init(struct moving *moving)
{
	memset(moving, 0, sizeof *moving);
	weft_node_opts_init(&moving->opts, sizeof moving->opts);
	moving->opts.linger_ns = 1; /* nobody turns the peer while this node closes */
	weft_channel_opts_init(&moving->channel_opts, sizeof moving->channel_opts);
}

static struct weft_node *open_node(const struct moving *moving, const char *which, const char *faults,
				   const char *listen, const char *peers)
{
	struct weft_node_opts opts = moving->opts;
	struct weft_node *node = NULL;
	char name[48];

	snprintf(name, sizeof name, "move-%d-%s", (int)getpid(), which);
	opts.name = name;
	opts.worker_count = 0;
	opts.driver = "fault+shm";
	opts.faults = faults ? faults : "";
	opts.listen = listen;
	opts.peers = peers;
	CU_ASSERT_EQUAL_FATAL(weft_node_open(&opts, &node), 0);
	return node;
}

static void open_far(struct moving *moving, const char *faults, const char *listen)
{
	moving->far_node = open_node(moving, "far", faults, listen, NULL);
	moving->far_worker = weft_node_worker(moving->far_node, 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(moving->far_node, "test", &moving->channel_opts, &moving->far_channel),
			      0);
}

void moving_open(struct moving *moving)
{
	char address[96], peers[320];

	open_far(moving, moving->far_faults, "udp:127.0.0.1:0");
	CU_ASSERT_EQUAL_FATAL(weft_node_address(moving->far_node, 0, address, sizeof address), 0);
	snprintf(peers, sizeof peers, "%s=%s", weft_node_name(moving->far_node),
		 moving->far_address ? moving->far_address : address);
	if (moving->has_faulty_address)
		snprintf(peers, sizeof peers, "%s=fault+%s+%s", weft_node_name(moving->far_node), address, address);
	moving->near_node = open_node(moving, "near", moving->near_faults, NULL, moving->no_other_way ? NULL : peers);
	moving->near_worker = weft_node_worker(moving->near_node, 0);
	CU_ASSERT_EQUAL_FATAL(weft_channel_open(moving->near_node, "test", &moving->channel_opts,
						&moving->near_channel),
			      0);
	moving_watch(moving);
}

void moving_watch(struct moving *moving)
{
	weft_log_set_sink(on_line, WEFT_LOG_DEBUG, moving);
}

void moving_open_far_again(struct moving *moving)
{
	char listen[96];

	CU_ASSERT_EQUAL_FATAL(weft_node_address(moving->far_node, 0, listen, sizeof listen), 0);
	weft_node_close(&moving->far_node);
	open_far(moving, NULL, listen);
}

void moving_connect(struct moving *moving)
{
	struct weft_sender_opts opts;

	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = on_event;
	opts.user = moving;
	CU_ASSERT_EQUAL_FATAL(weft_sender_open(moving->near_worker, moving->near_channel,
					       weft_node_name(moving->far_node), &opts, &moving->sender),
			      0);
	CU_ASSERT_TRUE_FATAL(MOVING_UNTIL(moving, weft_sender_status(moving->sender) == 0));
}

void moving_close(struct moving *moving)
{
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
	weft_sender_close(&moving->sender);
	weft_node_close(&moving->near_node);
	weft_node_close(&moving->far_node);
}

static _Atomic bool far_stops;

static void *far_goes_on(void *worker)
{
	weft_worker_take(worker);
	while (!atomic_load_explicit(&far_stops, memory_order_relaxed))
		weft_worker_poll(worker);
	return NULL;
}

void moving_close_near(struct moving *moving)
{
	pthread_t thread;

	atomic_store_explicit(&far_stops, false, memory_order_relaxed);
	CU_ASSERT_EQUAL_FATAL(pthread_create(&thread, NULL, far_goes_on, moving->far_worker), 0);
	weft_node_close(&moving->near_node);
	atomic_store_explicit(&far_stops, true, memory_order_relaxed);
	pthread_join(thread, NULL);
	weft_worker_take(moving->far_worker);
}

void moving_close_quickly(struct moving *moving)
{
	weft_sender_close(&moving->sender);
	moving_close_near(moving);
	moving_close(moving);
}

/* ---- messages ---- */

size_t moving_length_of(uint32_t number)
{
	static const size_t lengths[] = {8, 100, 1000};

	/* One in 64 is large, one in 8 is lent. */
	return number % 64 == 63 ? MOVING_MAX_BYTES : number % 8 == 7 ? 5000 : lengths[number % 3];
}

void moving_fill(unsigned char *to, uint32_t number)
{
	size_t len_bytes = moving_length_of(number);

	memset(to, (int)(number * 7), len_bytes);
	memcpy(to, &number, sizeof number);
	memcpy(to + len_bytes - sizeof number, &number, sizeof number);
}

void moving_on_message(struct weft_rx *rx, void *user)
{
	static unsigned char expected[MOVING_MAX_BYTES];
	struct moving *moving = user;

	moving_fill(expected, moving->arrived);
	moving->wrong += rx->len_bytes != moving_length_of(moving->arrived) ||
			 memcmp(rx->data, expected, rx->len_bytes) != 0;
	moving->arrived++;
}

bool moving_send_one(struct moving *moving, uint32_t number)
{
	static unsigned char bytes[MOVING_MAX_BYTES];
	struct weft_loan *loan;
	int rc;

	if (number % 2) {
		moving_fill(bytes, number);
		rc = weft_send(moving->sender, bytes, moving_length_of(number));
	} else {
		rc = weft_loan_get(moving->near_worker, moving_length_of(number), &loan);
		if (rc == 0) {
			moving_fill(weft_loan_data(loan), number);
			rc = weft_send_loan(moving->sender, loan, NULL);
			if (rc == -WEFT_EAGAIN)
				weft_loan_release(loan);
		}
	}
	moving->refused += rc < 0 && rc != -WEFT_EAGAIN;
	return rc == 0;
}

void moving_begin(struct moving *moving, const char *near_faults)
{
	moving->near_faults = near_faults;
	moving_open(moving);
	weft_channel_handle(moving->far_channel, moving_on_message, moving);
	moving_connect(moving);
}

void moving_send_more(struct moving *moving, uint32_t number, uint32_t count)
{
	uint32_t end = number + count;

	CU_ASSERT_TRUE(PATIENCE_UNTIL(
		{
			while (number < end && moving_send_one(moving, number))
				number++;
			moving_turn(moving);
		},
		number == end || moving->refused || moving->lost));
}

void moving_expect(struct moving *moving, uint32_t count)
{
	CU_ASSERT_TRUE(MOVING_UNTIL(moving, moving->arrived == count || moving->lost || moving->refused));
	CU_ASSERT_EQUAL(moving->arrived, count);
	CU_ASSERT_EQUAL(moving->wrong + moving->lost + moving->refused, 0);
}

void moving_send_all(struct moving *moving, uint32_t count)
{
	uint32_t number = 0;

	weft_channel_handle(moving->far_channel, moving_on_message, moving);
	moving_connect(moving);
	CU_ASSERT_TRUE(PATIENCE_UNTIL(
		{
			while (number < count && moving_send_one(moving, number))
				number++;
			moving_turn(moving);
		},
		number == count || moving->refused || moving->lost));
	CU_ASSERT_TRUE(MOVING_UNTIL(moving, moving->arrived == count || moving->refused || moving->lost));
	for (unsigned int i = 0; i < 100; i++) /* none comes twice */
		moving_turn(moving);
	CU_ASSERT_EQUAL(moving->arrived, count);
	CU_ASSERT_EQUAL(moving->wrong, 0);
	CU_ASSERT_EQUAL(moving->lost, 0);
	CU_ASSERT_EQUAL(moving->refused, 0);
}
