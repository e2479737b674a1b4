/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sixteen leaves that share one network: each asks the same far node, one question after the other. Then again with one of
 * them that sends without end, and one that stands still with what it had been lent. Prints how the other fourteen fare.
 *
 * With a core for each that is a matter of the member alone. Where eighteen processes share two, the system's scheduler has the
 * last word: a process that does nothing but count, and never uses the network, leaves the others 0.13 to 0.41 of what they had
 * (docs/decisions/0021). So all live in one thread here, and whoever has had least of the processor so far has the next turn:
 * that is a machine with a core for each, as many times slower. Time is what a turn took of the processor.
 *
 * Usage: crowd SECONDS, for each of the two parts.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <weft/histogram.h>
#include <weft/switch.h>
#include <weft/weft.h>

#define LEAVES 16u
#define FLOODS 0u
#define STOPS 1u
#define FAR LEAVES
#define MEMBER (LEAVES + 1)
#define ALL (LEAVES + 2)
#define PIECE_BYTES ((size_t)256 << 10)
#define MOMENT_NS UINT64_C(1000000)
#define STOPS_MAX 100u

struct process {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_sender *sender;
	void (*act)(struct process *process); /* in each of its turns; NULL: it only answers */
	uint64_t used_ns;                     /* of the processor */
	bool stopped;
	size_t question_bytes;
	uint64_t asked_ns;
	bool waits;
	struct weft_histogram *answers; /* how long they took */
};
static struct process processes[ALL];
static char piece[PIECE_BYTES];

/* ---- what they do ---- */

static void on_answer(struct weft_rx *reply, int status, void *user)
{
	struct process *process = user;

	(void)reply;
	process->waits = false;
	if (status == 0)
		weft_histogram_record(process->answers, process->used_ns - process->asked_ns);
}

static void ask(struct process *process)
{
	if (process->waits)
		return;
	process->asked_ns = process->used_ns;
	process->waits = weft_request(process->sender, piece, process->question_bytes, WEFT_NEVER, on_answer, process,
				      NULL) == 0;
}

static void flood(struct process *process)
{
	while (weft_send(process->sender, piece, sizeof piece) == 0)
		;
}

static void answer(struct weft_rx *rx, void *user)
{
	(void)user;
	if (rx->is_request && weft_reply(rx, rx->data, rx->len_bytes) < 0)
		weft_reply_error(rx, -WEFT_EAGAIN); /* for long ones there is no memory at first */
}

/* ---- whose turn it is ---- */

static uint64_t processor_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static struct process *next(void)
{
	struct process *least = &processes[MEMBER];

	for (unsigned int i = 0; i < MEMBER; i++)
		if (!processes[i].stopped && processes[i].used_ns < least->used_ns)
			least = &processes[i];
	return least;
}

static void run(uint64_t each_ns)
{
	uint64_t last_ns = processor_ns(), until_ns = next()->used_ns + each_ns;
	struct process *process;

	while ((process = next())->used_ns < until_ns) {
		uint64_t now_ns;

		if (process->act)
			process->act(process);
		weft_worker_poll(process->worker);
		now_ns = processor_ns();
		process->used_ns += now_ns - last_ns;
		last_ns = now_ns;
	}
}

static bool all_have_answers(void)
{
	for (unsigned int i = 0; i < LEAVES; i++)
		if (!weft_histogram_count(processes[i].answers))
			return false;
	return true;
}

/* ---- who they are ---- */

static int open_one(struct process *process, const char *name, struct weft_node_opts *opts)
{
	struct weft_channel *channel;
	int rc;

	opts->name = name;
	opts->worker_count = 0;
	opts->security = "none";
	opts->linger_ns = 1; /* nobody polls the others while one closes */
	rc = weft_node_open(opts, &process->node);
	if (rc < 0)
		return rc;
	process->worker = weft_node_worker(process->node, 0);
	rc = weft_channel_open(process->node, "crowd", NULL, &channel);
	if (rc < 0)
		return rc;
	weft_channel_handle(channel, answer, NULL);
	if (!opts->peers)
		return 0;
	process->act = ask;
	process->question_bytes = 64;
	rc = weft_histogram_open(&process->answers);
	return rc < 0 ? rc : weft_sender_open(process->worker, channel, "far", NULL, &process->sender);
}

static int open_all(const char *near_dir, const char *far_dir)
{
	struct weft_node_opts near, far;
	char address[128], peers[160], name[16];
	int rc;

	weft_node_opts_init(&near, sizeof near);
	far = near;
	far.runtime_dir = far_dir; /* where no leaf looks: they meet over the network */
	far.listen = "udp:127.0.0.1:0";
	rc = open_one(&processes[FAR], "far", &far);
	if (rc == 0)
		rc = weft_node_address(processes[FAR].node, 0, address, sizeof address);
	near.runtime_dir = near_dir;
	near.share = "udp:127.0.0.1:0";
	near.role = WEFT_NODE_MEMBER;
	if (rc == 0)
		rc = open_one(&processes[MEMBER], "member", &near);
	near.share = "none";
	near.role = WEFT_NODE_LEAF;
	snprintf(peers, sizeof peers, "far=member:%s", strchr(address, ':') + 1);
	near.peers = peers;
	for (unsigned int i = 0; rc == 0 && i < LEAVES; i++) {
		snprintf(name, sizeof name, "leaf-%u", i);
		rc = open_one(&processes[i], name, &near);
	}
	return rc;
}

/* ---- what comes of it ---- */

struct outcome {
	uint64_t least, sum, worst_p99_ns;
};

/* The fourteen, for so long. */
static struct outcome measure(uint64_t each_ns)
{
	struct outcome outcome = {.least = UINT64_MAX};

	for (unsigned int i = 0; i < LEAVES; i++)
		weft_histogram_reset(processes[i].answers);
	run(each_ns);
	for (unsigned int i = 2; i < LEAVES; i++) {
		uint64_t count = weft_histogram_count(processes[i].answers);
		uint64_t p99_ns = weft_histogram_percentile(processes[i].answers, 99);

		outcome.sum += count;
		outcome.least = count < outcome.least ? count : outcome.least;
		outcome.worst_p99_ns = p99_ns > outcome.worst_p99_ns ? p99_ns : outcome.worst_p99_ns;
	}
	return outcome;
}

static void on_leaves(struct weft_rx *reply, int status, void *user)
{
	struct weft_switch_leaf leaf;
	int64_t *held_bytes = user;

	*held_bytes = 0;
	for (size_t at = sizeof(struct weft_switch_answer); status == 0 && at + sizeof leaf <= reply->len_bytes;
	     at += sizeof leaf) {
		memcpy(&leaf, (const char *)reply->data + at, sizeof leaf);
		if (strcmp(leaf.name, weft_node_name(processes[STOPS].node)) == 0)
			*held_bytes = (int64_t)leaf.lent_bytes;
	}
}

/* What the member says that it has lent to the one that stands still, or an error. */
static int64_t held_by_stopped(struct weft_sender *to_member)
{
	int64_t held_bytes = -1;
	int rc;

	while ((rc = weft_request(to_member, "", 0, WEFT_NEVER, on_leaves, &held_bytes, NULL)) == -WEFT_EAGAIN)
		run(MOMENT_NS);
	while (rc == 0 && held_bytes < 0)
		run(MOMENT_NS);
	return rc < 0 ? rc : held_bytes;
}

/* It is stopped until that happens while a long answer is on its way to it. Returns what it holds then, or an error. */
static int64_t stop_with_loans(uint64_t span_ns)
{
	struct process *asker = &processes[LEAVES - 1], *stops = &processes[STOPS];
	struct weft_channel *channel;
	struct weft_sender *to_member;
	int64_t rc = weft_channel_open(asker->node, WEFT_SWITCH_CHANNEL, NULL, &channel);

	if (rc == 0)
		rc = weft_sender_open(asker->worker, channel, "member", NULL, &to_member);
	stops->question_bytes = sizeof piece;
	for (unsigned int tries = 0; rc == 0 && tries < STOPS_MAX; tries++) {
		stops->used_ns = next()->used_ns;
		stops->stopped = false;
		run(span_ns);
		stops->stopped = true;
		run(span_ns);
		rc = held_by_stopped(to_member);
	}
	return rc ? rc : weft_set_error(WEFT_EIO, "the leaf that stands still holds nothing");
}

static int compare(uint64_t each_ns)
{
	struct outcome alike, unlike;
	int64_t held_bytes;
	double fair;

	while (!all_have_answers())
		run(MOMENT_NS);
	alike = measure(each_ns);
	processes[FLOODS].act = flood;
	held_bytes = stop_with_loans(each_ns / 10);
	if (held_bytes < 0)
		return (int)held_bytes;
	unlike = measure(each_ns);
	fair = (double)alike.sum / (LEAVES - 2);
	printf("{\"least_share\": %.3f, \"p99_times\": %.3f, \"fair_answers\": %.0f, \"fair_p99_ns\": %lu, "
	       "\"held_bytes\": %ld}\n",
	       (double)unlike.least / fair, (double)unlike.worst_p99_ns / (double)alike.worst_p99_ns, fair,
	       alike.worst_p99_ns, held_bytes);
	return 0;
}

int main(int argc, char **argv)
{
	char near_dir[] = "/tmp/weft-crowd-XXXXXX", far_dir[] = "/tmp/weft-crowd-XXXXXX";
	double seconds = argc == 2 ? atof(argv[1]) : 0;
	int rc;

	if (seconds <= 0) {
		fputs("usage: crowd SECONDS\n", stderr);
		return 2;
	}
	if (!mkdtemp(near_dir) || !mkdtemp(far_dir))
		return 1;
	rc = open_all(near_dir, far_dir);
	if (rc == 0)
		rc = compare((uint64_t)(seconds * 1e9 / ALL));
	if (rc < 0)
		weft_fail("crowd");
	for (unsigned int i = 0; i < ALL; i++)
		if (processes[i].node)
			weft_node_close(&processes[i].node);
	rmdir(near_dir);
	rmdir(far_dir);
	return rc < 0;
}
