/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rank of a job, for test_job.py: `job_rank SCENARIO [NUMBER]`. It prints "ok" if the scenario and weft_job_close succeed,
 * and otherwise the error, with exit status 1. With $IN_GROUP, the scenario runs in a group that has the ranks in reverse order.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/job.h>
#include <weft/log.h>

#define EXPECT(condition) expect(condition, #condition, __LINE__)
#define LARGE_BYTES ((size_t)300001)
#define BEYOND_WINDOW_BYTES ((size_t)9 << 20)

static struct weft_job *job;
static unsigned int rank, size;

static void expect(bool condition, const char *text, int line)
{
	if (condition)
		return;
	printf("rank %u, line %d: not %s (%s)\n", rank, line, text, weft_last_error());
	exit(2);
}

static void must(int rc)
{
	if (rc == 0)
		return;
	printf("rank %u: %s: %s\n", rank, weft_error_name(rc), weft_last_error());
	exit(1);
}

static unsigned char pattern(unsigned int seed, size_t at)
{
	return (unsigned char)((size_t)seed * 37 + at % 251);
}

static unsigned char *filled(unsigned int seed, size_t len_bytes)
{
	unsigned char *bytes = malloc(len_bytes + 1);

	EXPECT(bytes != NULL);
	for (size_t at = 0; at < len_bytes; at++)
		bytes[at] = pattern(seed, at);
	return bytes;
}

static bool holds(const unsigned char *bytes, unsigned int seed, size_t len_bytes)
{
	for (size_t at = 0; at < len_bytes; at++)
		if (bytes[at] != pattern(seed, at))
			return false;
	return true;
}

static void move_blocks(size_t len_bytes)
{
	unsigned char *mine = filled(rank, len_bytes), *all = filled(999, size * len_bytes);

	must(weft_job_allgather(job, mine, len_bytes, all));
	for (unsigned int i = 0; i < size; i++)
		EXPECT(holds(all + i * len_bytes, i, len_bytes));
	for (unsigned int root = 0; root < size; root++) {
		memcpy(all, mine, len_bytes);
		must(weft_job_broadcast(job, root, all, len_bytes));
		EXPECT(holds(all, root, len_bytes));
	}
	must(weft_job_gather(job, size / 2, mine, len_bytes, rank == size / 2 ? all : NULL));
	for (unsigned int i = 0; rank == size / 2 && i < size; i++)
		EXPECT(holds(all + i * len_bytes, i, len_bytes));
	memset(mine, 0, len_bytes);
	must(weft_job_scatter(job, size / 2, rank == size / 2 ? all : NULL, len_bytes, mine));
	EXPECT(holds(mine, rank, len_bytes));
	free(all);
	free(mine);
}

static void reduce(void)
{
	enum { COUNT = 20000 };
	static int64_t values[COUNT];
	double fraction = 0.1 * (rank + 1), sum, *sums = calloc(size, sizeof *sums);
	int32_t signed_value = 1 - (int32_t)rank, lowest;
	uint32_t unsigned_value = (uint32_t)signed_value, highest;
	float product = rank < 3 ? 2 : 1;

	for (int64_t i = 0; i < COUNT; i++)
		values[i] = i - rank;
	must(weft_job_allreduce(job, values, values, COUNT, WEFT_JOB_INT64, WEFT_JOB_SUM));
	for (int64_t i = 0; i < COUNT; i++)
		EXPECT(values[i] == i * size - (int64_t)size * (size - 1) / 2);
	must(weft_job_allreduce(job, &signed_value, &lowest, 1, WEFT_JOB_INT32, WEFT_JOB_MIN));
	must(weft_job_allreduce(job, &unsigned_value, &highest, 1, WEFT_JOB_UINT32, WEFT_JOB_MAX));
	must(weft_job_allreduce(job, &product, &product, 1, WEFT_JOB_FLOAT, WEFT_JOB_PRODUCT));
	EXPECT(lowest == 2 - (int32_t)size && highest == (size > 2 ? UINT32_MAX : 1));
	EXPECT(product == (float)(1 << (size < 3 ? size : 3)));
	must(weft_job_allreduce(job, &fraction, &sum, 1, WEFT_JOB_DOUBLE, WEFT_JOB_SUM));
	must(weft_job_allgather(job, &sum, sizeof sum, sums));
	for (unsigned int i = 0; i < size; i++)
		EXPECT(sums[i] == sum && (unsigned int)(sum * 20 + 0.5) == size * (size + 1));
	free(sums);
}

static void exchange_uneven_blocks(void)
{
	struct iovec data[64], buffers[64];
	size_t unit_bytes = size < 8 ? 40000 : 3;

	for (unsigned int i = 0; i < size; i++) {
		data[i] = (struct iovec){filled(rank * size + i, rank * unit_bytes), rank * unit_bytes};
		buffers[i] = (struct iovec){filled(999, i * unit_bytes), i * unit_bytes};
	}
	must(weft_job_alltoall(job, data, buffers));
	for (unsigned int i = 0; i < size; i++) {
		EXPECT(holds(buffers[i].iov_base, i * size + rank, i * unit_bytes));
		free(buffers[i].iov_base);
		free(data[i].iov_base);
	}
}

static void expect_sums_and_clear(uint32_t *sums, uint32_t first, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		EXPECT(sums[i] == (first + i + 1) * (size * (size + 1) / 2));
	memset(sums, 0, count * sizeof *sums);
}

static void sum_vectors(unsigned int count)
{
	uint32_t *data = calloc(2 * (size_t)count, sizeof *data), *sums = data + count, block = count / size;
	uint32_t *own = data + (size_t)rank * block;

	for (uint32_t i = 0; i < count; i++)
		data[i] = (i + 1) * (rank + 1);
	must(weft_job_allreduce(job, data, sums, count, WEFT_JOB_UINT32, WEFT_JOB_SUM));
	expect_sums_and_clear(sums, 0, count);
	for (unsigned int root = count > LARGE_BYTES ? size - 1 : 0; root < size; root++)
		must(weft_job_reduce(job, root, data, rank == root ? sums : NULL, count, WEFT_JOB_UINT32,
				     WEFT_JOB_SUM));
	expect_sums_and_clear(sums, 0, count <= LARGE_BYTES || rank == size - 1 ? count : 0);
	must(weft_job_reduce_scatter(job, data, sums, block, WEFT_JOB_UINT32, WEFT_JOB_SUM));
	expect_sums_and_clear(sums, rank * block, block);
	must(weft_job_reduce_scatter(job, data, own, block, WEFT_JOB_UINT32, WEFT_JOB_SUM));
	expect_sums_and_clear(own, rank * block, block);
	free(data);
}

/* Each rank makes a file before the barrier, and sees those of all others after it. */
static void check_barrier(void)
{
	char name[32];

	usleep(rank == size / 2 ? 20000 : 0);
	snprintf(name, sizeof name, "arrived-%u-%u", size, rank);
	fclose(fopen(name, "w"));
	must(weft_job_barrier(job));
	for (unsigned int i = 0; i < size; i++) {
		snprintf(name, sizeof name, "arrived-%u-%u", size, i);
		EXPECT(access(name, F_OK) == 0);
	}
}

static void collectives(unsigned int unused)
{
	(void)unused;
	check_barrier();
	reduce();
	sum_vectors(size);
	sum_vectors(16385);
	sum_vectors(size < 8 ? 3500003 : 400009);
	exchange_uneven_blocks();
	move_blocks(0);
	move_blocks(3);
	move_blocks(size < 8 ? LARGE_BYTES : 9000);
	EXPECT(weft_job_broadcast(job, size, &size, 1) == -WEFT_EINVAL);
	EXPECT(weft_job_allreduce(job, &size, &size, 1, WEFT_JOB_BFLOAT16 + 1, WEFT_JOB_SUM) == -WEFT_EINVAL);
	EXPECT(weft_job_allreduce(job, &size, &size, 1, WEFT_JOB_FLOAT, WEFT_JOB_BOR) == -WEFT_EINVAL);
	EXPECT(weft_job_alltoall(job, NULL, NULL) == -WEFT_EINVAL);
	EXPECT(weft_job_allgather(job, NULL, 1, NULL) == -WEFT_EINVAL);
}

static void messages(unsigned int unused)
{
	unsigned int next = (rank + 1) % size, previous = (rank + size - 1) % size, value, seen = 0;
	unsigned char *mine = filled(rank, BEYOND_WINDOW_BYTES), *theirs = filled(999, BEYOND_WINDOW_BYTES);
	struct weft_job_status status;

	(void)unused;
	must(weft_job_sendrecv(job, 1, next, mine, BEYOND_WINDOW_BYTES, previous, theirs, BEYOND_WINDOW_BYTES,
			       &status));
	EXPECT(status.rank == previous && status.len_bytes == BEYOND_WINDOW_BYTES);
	EXPECT(holds(theirs, previous, BEYOND_WINDOW_BYTES));
	/* The rest of a truncated message is not taken for the next one. */
	EXPECT(weft_job_sendrecv(job, 1, next, mine, LARGE_BYTES, previous, theirs, 10, NULL) == -WEFT_ETRUNCATED);
	must(weft_job_sendrecv(job, 1, next, NULL, 0, previous, theirs, 10, &status));
	EXPECT(status.len_bytes == 0);
	/* Tags select, and a collective passes messages that wait. */
	must(weft_job_send(job, next, 2, "a", 1));
	must(weft_job_send(job, next, UINT32_MAX, "b", 1));
	must(weft_job_barrier(job));
	must(weft_job_recv(job, previous, UINT32_MAX, theirs, 1, NULL));
	must(weft_job_recv(job, previous, 2, theirs + 1, 1, NULL));
	EXPECT(memcmp(theirs, "ba", 2) == 0);
	must(weft_job_send(job, 0, 3, &rank, sizeof rank));
	for (unsigned int i = 0; rank == 0 && i < size; i++) {
		must(weft_job_recv(job, WEFT_JOB_ANY_RANK, 3, &value, sizeof value, &status));
		EXPECT(status.rank == value && !(seen & 1u << value));
		seen |= 1u << value;
	}
	EXPECT(weft_job_send(job, size, 0, NULL, 0) == -WEFT_EINVAL);
	free(theirs);
	free(mine);
}

/* More messages and bytes than a window holds are received in reverse order, around a collective. */
static void requests(unsigned int unused)
{
	enum { COUNT = 3000 };
	static struct weft_job_request *sends[COUNT];
	unsigned int next = (rank + 1) % size, previous = (rank + size - 1) % size;
	unsigned char *mine = filled(rank, BEYOND_WINDOW_BYTES), *theirs = filled(999, BEYOND_WINDOW_BYTES);
	struct weft_job_request *receive, *unmatched;
	struct weft_job_status status;

	(void)unused;
	must(weft_job_irecv(job, 0, 9, NULL, 0, &unmatched));
	for (unsigned int i = 0; i < COUNT; i++)
		must(weft_job_isend(job, next, i < 2 ? i : 2, mine, i < 2 ? BEYOND_WINDOW_BYTES : i - 2, &sends[i]));
	EXPECT(weft_job_wait(&sends[0], 0, NULL) == -WEFT_ETIMEDOUT);
	must(weft_job_barrier(job));
	for (unsigned int i = 2; i < COUNT; i++) {
		must(weft_job_irecv(job, i % 2 ? previous : WEFT_JOB_ANY_RANK, 2, theirs, COUNT, &receive));
		must(weft_job_wait(&receive, WEFT_NEVER, &status));
		EXPECT(status.rank == previous && status.len_bytes == i - 2 && holds(theirs, previous, i - 2));
	}
	must(weft_job_irecv(job, previous, 1, theirs, LARGE_BYTES, &receive));
	EXPECT(weft_job_wait(&receive, WEFT_NEVER, NULL) == -WEFT_ETRUNCATED);
	EXPECT(theirs[LARGE_BYTES] == pattern(999, LARGE_BYTES));
	must(weft_job_irecv(job, previous, 0, theirs, BEYOND_WINDOW_BYTES, &receive));
	reduce();
	must(weft_job_wait(&receive, WEFT_NEVER, NULL));
	EXPECT(holds(theirs, previous, BEYOND_WINDOW_BYTES));
	for (unsigned int i = 0; i < COUNT; i++)
		must(weft_job_wait(&sends[i], WEFT_NEVER, NULL));
	EXPECT(weft_job_isend(job, WEFT_JOB_ANY_RANK, 0, NULL, 0, &receive) == -WEFT_EINVAL);
	if (rank == 0)
		must(weft_job_close(&job));
	EXPECT(weft_job_wait(&unmatched, WEFT_NEVER, NULL) == -WEFT_ECLOSED);
	free(theirs);
	free(mine);
}

/* Rank 0 aborts the job, or else times out in a barrier, while the others wait for its message. */
static void give_up(unsigned int aborts)
{
	struct weft_job_request *receive;

	must(weft_job_irecv(job, 0, 0, NULL, 0, &receive));
	must(weft_job_gather(job, 0, NULL, 0, NULL));
	weft_job_set_timeout(job, 1000000);
	if (rank == 0 && aborts)
		weft_job_abort(job);
	else if (rank == 0)
		EXPECT(weft_job_barrier(job) == -WEFT_ETIMEDOUT);
	EXPECT(weft_job_wait(&receive, WEFT_NEVER, NULL) == -WEFT_EPEERRESET);
}

static void on_greeting(struct weft_rx *rx, void *user)
{
	EXPECT(weft_job_barrier(job) == -WEFT_EINVAL);
	*(unsigned int *)user = weft_job_rank_of(job, rx->peer);
}

static void own_channel(unsigned int unused)
{
	static unsigned int from = WEFT_JOB_ANY_RANK;
	struct weft_channel *channel;
	struct weft_sender *sender;

	(void)unused;
	must(weft_channel_open(weft_job_node(job), "greetings", NULL, &channel));
	weft_channel_handle(channel, on_greeting, &from);
	must(weft_job_sender_open(job, channel, (rank + 1) % size, NULL, &sender));
	must(weft_sender_wait(sender, WEFT_NEVER));
	must(weft_send(sender, "hello", 5));
	while (from == WEFT_JOB_ANY_RANK)
		weft_worker_turn(weft_job_worker(job), WEFT_NEVER);
	EXPECT(from == (rank + size - 1) % size && weft_job_rank_of(job, "job-0") == WEFT_JOB_ANY_RANK);
	weft_job_release_worker(job);
}

static void everything(unsigned int unused)
{
	collectives(unused);
	messages(unused);
	own_channel(unused);
}

static void describe(unsigned int unused)
{
	char address[100] = "-";
	struct weft_job *again;

	(void)unused;
	weft_node_address(weft_job_node(job), 0, address, sizeof address);
	EXPECT(size == 1 || weft_job_open(NULL, &again) == -WEFT_EBUSY);
	printf("rank=%u/%u local=%u/%u host=%u/%u name=%s launcher=%s node=%s address=%s\n", rank, size,
	       weft_job_local_rank(job), weft_job_local_size(job), weft_job_host_of(job, rank),
	       weft_job_host_count(job), weft_job_host_name(job, rank), weft_job_launcher(job),
	       weft_node_name(weft_job_node(job)), address);
}

/* The victim is killed while the others reduce, or with "exit" leaves without weft_job_close. */
static void lose(unsigned int victim, bool by_signal)
{
	uint64_t value = 1;
	int rc = 0;

	for (unsigned int round = 0; rc == 0; round++) {
		if (rank == victim && round == 10 && (!by_signal || raise(SIGKILL)))
			_exit(7);
		rc = weft_job_allreduce(job, &value, &value, 1, WEFT_JOB_UINT64, WEFT_JOB_MAX);
	}
	EXPECT(weft_job_failed_rank(job) == victim && weft_job_barrier(job) == rc);
}

static void be_killed(unsigned int victim)
{
	lose(victim, true);
}

static void leave(unsigned int victim)
{
	lose(victim, false);
}

static void differ(unsigned int odd)
{
	uint64_t values[2] = {0};

	must(weft_job_allreduce(job, values, values, rank == odd ? 2 : 1, WEFT_JOB_UINT64, WEFT_JOB_SUM));
}

static void differ_in_algorithm(unsigned int odd)
{
	sum_vectors(rank == odd ? 1 : 100000);
}

static void skip_broadcast(unsigned int root)
{
	if (rank != root)
		must(weft_job_broadcast(job, root, &size, sizeof size));
}

static void skip_send(unsigned int sender)
{
	if (rank != sender) {
		EXPECT(weft_job_recv(job, sender, 0, NULL, 0, NULL) == -WEFT_ECLOSED);
		puts(weft_last_error());
	}
}

static void wait_for_anyone(unsigned int receiver)
{
	if (rank == receiver) {
		for (unsigned int i = 1; i < size; i++)
			must(weft_job_recv(job, WEFT_JOB_ANY_RANK, 0, NULL, 0, NULL));
		EXPECT(weft_job_recv(job, WEFT_JOB_ANY_RANK, 0, NULL, 0, NULL) == -WEFT_ECLOSED);
		puts(weft_last_error());
	} else {
		usleep(rank == size - 1 ? 400000 : 0);
		must(weft_job_send(job, receiver, 0, NULL, 0));
	}
}

/* Rank 0 sends, and makes no call until rank 1 has the message and the pause is over. */
static void compute(unsigned int pause_ms)
{
	unsigned char *bytes = filled(rank, LARGE_BYTES);

	must(rank ? weft_job_recv(job, 0, 0, bytes, LARGE_BYTES, NULL) : weft_job_send(job, 1, 0, bytes, LARGE_BYTES));
	EXPECT(holds(bytes, 0, LARGE_BYTES));
	if (rank)
		fclose(fopen("received", "w"));
	while (access("received", F_OK) != 0)
		usleep(10000);
	usleep(rank ? 0 : pause_ms * 1000);
	must(weft_job_barrier(job));
	free(bytes);
}

static void send_marker(unsigned int unused)
{
	char marker[] = "plain to see";

	(void)unused;
	must(weft_job_broadcast(job, 0, marker, sizeof marker));
}

/* Once the file "go" exists, each rank sends to all others. */
static void await_go(unsigned int unused)
{
	(void)unused;
	puts("ready");
	while (access("go", F_OK) != 0)
		usleep(10000);
	for (unsigned int i = 1; i < size; i++)
		must(weft_job_send(job, (rank + i) % size, 0, NULL, 0));
	for (unsigned int i = 1; i < size; i++)
		must(weft_job_recv(job, (rank + i) % size, 0, NULL, 0, NULL));
}

/* All pairs talk once. Then each rank waits for a message that never comes. */
static void fall_silent(unsigned int unused)
{
	await_go(unused);
	puts("silent");
	must(weft_job_recv(job, (rank + 1) % size, 1, NULL, 0, NULL));
}

/* Passes numbered messages around the ring until the file "stop" exists. The ranks take turns to compute. */
static void circulate(unsigned int compute_ms)
{
	static unsigned char sent[20000], received[sizeof sent];

	for (unsigned int round = 1, stops = 0; !stops; round++) {
		memset(sent, (int)round, sizeof sent);
		must(weft_job_send(job, (rank + 1) % size, 0, sent, sizeof sent));
		must(weft_job_recv(job, (rank + size - 1) % size, 0, received, sizeof received, NULL));
		EXPECT(memcmp(sent, received, sizeof sent) == 0);
		printf("round %u\n", round);
		stops = access("stop", F_OK) == 0;
		must(weft_job_broadcast(job, 0, &stops, sizeof stops));
		usleep(2000 + (round % size == rank ? compute_ms * 1000 : 0));
	}
}

static void replace_by_group(void)
{
	unsigned int count = weft_job_size(job), ranks[64];
	struct weft_job *parent = job;

	EXPECT(count <= 64);
	for (unsigned int i = 0; i < count; i++)
		ranks[i] = count - 1 - i;
	must(weft_job_open_group(parent, 1, ranks, count, WEFT_NEVER, &job));
	must(weft_job_close(&parent));
}

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*run)(unsigned int number);
	} scenarios[] = {{"collectives", collectives},
			 {"everything", everything},
			 {"describe", describe},
			 {"kill", be_killed},
			 {"exit", leave},
			 {"differ", differ},
			 {"differ-in-algorithm", differ_in_algorithm},
			 {"requests", requests},
			 {"give-up", give_up},
			 {"skip-send", skip_send},
			 {"anyone", wait_for_anyone},
			 {"compute", compute},
			 {"await-go", await_go},
			 {"silent", fall_silent},
			 {"skip-broadcast", skip_broadcast},
			 {"circulate", circulate},
			 {"marker", send_marker}};
	struct weft_job_opts opts = {.size = sizeof opts};
	size_t i = 0;

	while (argc > 1 && i < sizeof scenarios / sizeof *scenarios && strcmp(argv[1], scenarios[i].name) != 0)
		i++;
	EXPECT(argc > 1 && i < sizeof scenarios / sizeof *scenarios);
	setvbuf(stdout, NULL, _IOLBF, 0);
	opts.threaded = scenarios[i].run == requests || scenarios[i].run == give_up;
	if (scenarios[i].run == circulate)
		weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_WARN, NULL);
	must(weft_job_open(&opts, &job));
	if (getenv("IN_GROUP"))
		replace_by_group();
	rank = weft_job_rank(job);
	size = weft_job_size(job);
	scenarios[i].run(argc > 2 ? (unsigned int)strtoul(argv[2], NULL, 10) : 0);
	must(weft_job_close(&job));
	puts("ok");
	return 0;
}
