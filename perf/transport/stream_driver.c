/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One end of a stream of 1 MiB loans, for striping.py. Usage: stream-driver sender|receiver WORKERS MIB
 * After a warm-up of the same length, it prints each worker's CPU time. Workers sleep when idle, so polling is not counted.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <weft/weft.h>

#define MESSAGE_BYTES (1u << 20)
#define WORKERS_MAX 8

static struct weft_node *node;
static struct weft_channel *channel;
static struct weft_loan *loan;
static _Atomic unsigned long messages;

static void on_message(struct weft_rx *rx, void *user)
{
	(void)rx, (void)user;
	messages++;
}

static void send_more(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)event, (void)cause, (void)user;
	for (weft_loan_share(loan); weft_send_loan(sender, loan, NULL) == 0; weft_loan_share(loan))
		messages++;
	weft_loan_release(loan);
}

static int start_sending(void *worker)
{
	struct weft_sender_opts opts;
	struct weft_sender *sender;
	int rc = weft_loan_get(worker, MESSAGE_BYTES, &loan);

	if (rc < 0)
		return rc;
	memset(weft_loan_data(loan), 1, MESSAGE_BYTES);
	weft_sender_opts_init(&opts, sizeof opts);
	opts.on_event = send_more;
	opts.wait_for_peer = true;
	return weft_sender_open(worker, channel, "receiver", &opts, &sender);
}

static int read_cpu_us(void *out)
{
	struct timespec time;

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
	*(double *)out = (double)time.tv_sec * 1e6 + (double)time.tv_nsec / 1e3;
	return 0;
}

/* Waits for that many messages, and returns how many there are. */
static unsigned long sample(unsigned long count, double *cpu_us)
{
	while (messages < count)
		usleep(10000);
	for (unsigned int i = 0; weft_node_worker(node, i); i++)
		weft_work_call(weft_node_worker(node, i), read_cpu_us, &cpu_us[i]);
	return messages;
}

int main(int argc, char **argv)
{
	double before_us[WORKERS_MAX] = {0}, after_us[WORKERS_MAX] = {0};
	struct weft_node_opts opts;
	unsigned long count;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = argc == 4 ? (unsigned int)strtoul(argv[2], NULL, 10) : 0;
	if (!opts.worker_count || opts.worker_count > WORKERS_MAX)
		return 2;
	opts.name = argv[1];
	opts.idle = WEFT_IDLE_BLOCK;
	if (weft_node_open(&opts, &node) < 0 || weft_channel_open(node, "stream", NULL, &channel) < 0)
		return weft_fail("open");
	weft_channel_handle(channel, on_message, NULL);
	if (strcmp(opts.name, "sender") == 0 &&
	    weft_work_call(weft_node_worker(node, 0), start_sending, weft_node_worker(node, 0)) < 0)
		return weft_fail("send");
	count = sample(strtoul(argv[3], NULL, 10), before_us);
	count = sample(2 * count, after_us) - count;
	for (unsigned int i = 0; i < opts.worker_count; i++)
		printf("worker%u %.0f\n", i, (after_us[i] - before_us[i]) / (double)count);
	puts("done");
	fflush(stdout);
	return weft_node_run(node);
}
