/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What MPI ranks do in test_libfabric.py. Each prints "done" if all was right.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
#endif
#include <fcntl.h>
#include <mpi.h>
#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define WORLD MPI_COMM_WORLD
#define RANKS_MAX 1024
#define CHECK(condition)                                                   \
	do {                                                               \
		if (!(condition)) {                                        \
			fprintf(stderr, "%d: %s\n", __LINE__, #condition); \
			MPI_Abort(WORLD, 1);                               \
		}                                                          \
	} while (0)

static int rank;

/* Open MPI calls this while it waits. With more ranks than cores, a real yield would starve those that have work. */
int sched_yield(void)
{
	return usleep(200);
}

static int whole_sends;

/* weft's UDP driver calls this. */
int sendmmsg(int fd, struct mmsghdr *messages, unsigned int count, int flags)
{
	int sent = (int)syscall(SYS_sendmmsg, fd, messages, count, flags);

	whole_sends += sent > 0 && messages[0].msg_len > 16384;
	return sent;
}

static void ping_pong(void)
{
	enum { TRIPS = 100 };
	static char data[16384];

	for (int i = 0; i < 2 * TRIPS; i++)
		if (i % 2 == rank)
			MPI_Send(data, sizeof data, MPI_CHAR, !rank, 0, WORLD);
		else
			MPI_Recv(data, sizeof data, MPI_CHAR, !rank, 0, WORLD, MPI_STATUS_IGNORE);
	CHECK(whole_sends > TRIPS / 2);
}

/* Rank 0 sends count words, which rank 1 probes for and checks. */
static void transfer(int count)
{
	uint64_t *words = calloc((size_t)count, sizeof *words);
	MPI_Message message;
	MPI_Status status;
	int probed;

	if (!words)
		abort();
	if (rank == 0) {
		for (int i = 0; i < count; i++)
			words[i] = (uint64_t)i * 3;
		MPI_Send(words, count, MPI_UINT64_T, 1, 0, WORLD);
	} else {
		MPI_Mprobe(MPI_ANY_SOURCE, MPI_ANY_TAG, WORLD, &message, &status);
		MPI_Get_count(&status, MPI_UINT64_T, &probed);
		MPI_Mrecv(words, count, MPI_UINT64_T, &message, &status);
		CHECK(probed == count);
	}
	for (int i = 0; i < count; i++)
		CHECK(words[i] == (uint64_t)i * 3);
	free(words);
}

static void windows(void)
{
	long values[2] = {0}, mine = rank + 1, old, got;
	MPI_Win window;

	MPI_Win_create(values, sizeof values, sizeof *values, MPI_INFO_NULL, WORLD, &window);
	MPI_Win_fence(0, window);
	MPI_Put(&mine, 1, MPI_LONG, !rank, 0, 1, MPI_LONG, window);
	MPI_Accumulate(&mine, 1, MPI_LONG, 0, 1, 1, MPI_LONG, MPI_SUM, window);
	MPI_Win_fence(MPI_MODE_NOSUCCEED, window);
	CHECK(values[0] == !rank + 1 && values[1] == (rank ? 0 : 3));
	MPI_Barrier(WORLD);
	MPI_Win_lock(MPI_LOCK_EXCLUSIVE, !rank, 0, window);
	MPI_Fetch_and_op(&mine, &old, MPI_LONG, !rank, 1, MPI_SUM, window);
	MPI_Get(&got, 1, MPI_LONG, !rank, 0, 1, MPI_LONG, window);
	MPI_Win_unlock(!rank, window);
	CHECK(old == (rank ? 3 : 0) && got == mine);
	MPI_Win_free(&window);
}

/* The child runs this too. */
static void spawn(char *program)
{
	MPI_Comm others;

	MPI_Comm_get_parent(&others);
	if (others == MPI_COMM_NULL)
		MPI_Comm_spawn(program, (char *[]){"spawn", NULL}, 1, MPI_INFO_NULL, 0, WORLD, &others,
			       MPI_ERRCODES_IGNORE);
	MPI_Barrier(others);
	MPI_Comm_disconnect(&others);
}

/* Every rank connects to every other at once. */
static void all_to_all(void)
{
	static MPI_Request requests[RANKS_MAX];
	int size, word;

	MPI_Comm_size(WORLD, &size);
	CHECK(size <= RANKS_MAX);
	for (int i = 0; i < size; i++)
		MPI_Isend(&rank, 1, MPI_INT, i, 0, WORLD, requests + i);
	for (int i = 0; i < size; i++) {
		MPI_Recv(&word, 1, MPI_INT, i, 0, WORLD, MPI_STATUS_IGNORE);
		CHECK(word == i);
	}
	for (int i = 0; i < size; i++)
		MPI_Wait(requests + i, MPI_STATUS_IGNORE);
}

/* Each rank declares one edge to itself and two to the rank opposite, so that the library's messages differ in length. */
static void graphs(void)
{
	int size, opposite, in, out, weighted, sources[3], weights[3];
	MPI_Comm graph;

	MPI_Comm_size(WORLD, &size);
	opposite = (rank + size / 2) % size;
	for (int i = 0; i < 20; i++) {
		MPI_Dist_graph_create(WORLD, 1, &rank, &(int){3}, (int[]){opposite, rank, opposite},
				      i % 2 ? (int[]){5, 7, 5} : MPI_UNWEIGHTED, MPI_INFO_NULL, 0, &graph);
		MPI_Dist_graph_neighbors_count(graph, &in, &out, &weighted);
		CHECK(in == 3 && out == 3 && weighted == i % 2);
		MPI_Dist_graph_neighbors(graph, 3, sources, weights, 3, (int[3]){0}, (int[3]){0});
		CHECK(sources[0] + sources[1] + sources[2] == rank + 2 * opposite);
		for (int k = 0; weighted && k < 3; k++)
			CHECK(weights[k] == (sources[k] == rank ? 7 : 5));
		MPI_Comm_free(&graph);
	}
}

static long peak_mib(void)
{
	struct rusage usage;

	getrusage(RUSAGE_SELF, &usage);
	return usage.ru_maxrss >> 10;
}

/* Rank 0 sends 150 MiB in eager messages, while rank 1 stays out of MPI until its memory stops growing. */
static void flood(void)
{
	static int words[1000];
	long before = peak_mib();

	MPI_Barrier(WORLD);
	for (long last = 0; rank == 1 && last != peak_mib(); sleep(1))
		last = peak_mib();
	CHECK(peak_mib() - before < 80);
	for (int i = 0; i < 40000; i++) {
		words[0] = rank ? -1 : i;
		if (rank == 0)
			MPI_Send(words, 1000, MPI_INT, 1, 0, WORLD);
		else
			MPI_Recv(words, 1000, MPI_INT, 0, 0, WORLD, MPI_STATUS_IGNORE);
		CHECK(words[0] == i);
	}
}

static void print_descriptor_limit(void)
{
	struct rlimit files;

	getrlimit(RLIMIT_NOFILE, &files);
	dprintf(STDOUT_FILENO, "descriptors %lu\n", (unsigned long)files.rlim_cur);
}

/* Rank 0 waits for a rank that dies, and outlives the launcher's attempt to end the job. */
static void death(void)
{
	int word;

	signal(SIGTERM, SIG_IGN);
	MPI_Comm_set_errhandler(WORLD, MPI_ERRORS_RETURN);
	MPI_Barrier(WORLD);
	if (rank == 1)
		raise(SIGKILL);
	CHECK(MPI_Recv(&word, 1, MPI_INT, 1, 0, WORLD, MPI_STATUS_IGNORE) != MPI_SUCCESS);
	puts("done");
	fflush(stdout);
	_exit(0);
}

/* Says so if a library sleeps during MPI_Finalize. */
unsigned int sleep(unsigned int seconds)
{
	int is_finalizing;

	MPI_Finalized(&is_finalizing);
	if (is_finalizing)
		dprintf(STDERR_FILENO, "slept\n");
	return (unsigned int)nanosleep(&(struct timespec){.tv_sec = seconds}, NULL);
}

/* Rank 0 starts sends, and stays out of MPI until rank 1 has received them and read its window. */
static void absent(void)
{
	enum { LARGE = 1 << 20, SENDS = 5 };
	static int words[LARGE], got[SENDS][LARGE], shown = 42;
	MPI_Request requests[SENDS];
	MPI_Win window;

	MPI_Win_create(&shown, sizeof shown, 1, MPI_INFO_NULL, WORLD, &window);
	words[0] = words[LARGE - 1] = 7;
	for (int i = 0; i < SENDS; i++)
		if (rank == 0)
			MPI_Isend(words, i ? 1 : LARGE, MPI_INT, 1, 0, WORLD, requests + i);
		else
			MPI_Irecv(got[i], LARGE, MPI_INT, 0, 0, WORLD, requests + i);
	while (rank == 0 && access("back", F_OK) != 0)
		usleep(10000);
	MPI_Waitall(SENDS, requests, MPI_STATUSES_IGNORE);
	if (rank == 1) {
		MPI_Win_lock(MPI_LOCK_EXCLUSIVE, 0, 0, window);
		MPI_Get(words, 1, MPI_INT, 0, 0, 1, MPI_INT, window);
		MPI_Win_unlock(0, window);
		CHECK(got[0][LARGE - 1] == 7 && got[SENDS - 1][0] == 7 && words[0] == 42);
		CHECK(close(creat("back", 0600)) == 0);
	}
	MPI_Win_free(&window);
}

/* Sends one buffer 24 times. In three of these it gets new pages in its first half, while the second is being sent. */
static void remap(void)
{
	const size_t half = 512 << 10;
	char *data = mmap(NULL, 2 * half, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	CHECK(data != MAP_FAILED);
	for (char step = 1; step <= 24; step++) {
		size_t len = step % 8 == 4 ? half : 2 * half;
		MPI_Request request;

		memset(data + half, rank ? 0 : step, half);
		if (len > half)
			memset(data, rank ? 0 : step, half);
		if (rank == 0)
			MPI_Isend(data + 2 * half - len, (int)len, MPI_CHAR, 1, 0, WORLD, &request);
		else
			MPI_Irecv(data + 2 * half - len, (int)len, MPI_CHAR, 0, 0, WORLD, &request);
		if (step == 4)
			CHECK(madvise(data, half, MADV_DONTNEED) == 0);
		else if (len == half)
			CHECK(mmap(data, half, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1,
				   0) == data);
		MPI_Wait(&request, MPI_STATUS_IGNORE);
		CHECK(data[2 * half - len] == step && data[2 * half - 1] == step);
	}
	munmap(data, 2 * half);
}

/* Writes a column of 10,000 elements with one call, and reads it back with another. */
static void column(void)
{
	enum { ROWS = 10000 };
	static double matrix[ROWS][2], values[ROWS], got[ROWS];
	MPI_Datatype type;
	MPI_Win window;

	MPI_Type_vector(ROWS, 1, 2, MPI_DOUBLE, &type);
	MPI_Type_commit(&type);
	MPI_Win_create(matrix, sizeof matrix, 1, MPI_INFO_NULL, WORLD, &window);
	values[ROWS - 1] = 7;
	MPI_Win_fence(0, window);
	if (rank == 1)
		MPI_Put(values, ROWS, MPI_DOUBLE, 0, 0, 1, type, window);
	MPI_Win_fence(0, window);
	if (rank == 1)
		MPI_Get(got, ROWS, MPI_DOUBLE, 0, 0, 1, type, window);
	MPI_Win_fence(MPI_MODE_NOSUCCEED, window);
	CHECK((rank ? got[ROWS - 1] : matrix[ROWS - 1][0]) == 7);
	MPI_Win_free(&window);
	MPI_Type_free(&type);
}

/* Rank 0 stops rank 1 inside MPI_Finalize, and then finalizes with messages that are still queued for it. */
static _Noreturn void finalize_with_backlog(void)
{
	static MPI_Request requests[20000];
	static char data[1000];
	int pid = getpid();

	MPI_Bcast(&pid, 1, MPI_INT, 1, WORLD);
	MPI_Barrier(WORLD);
	if (rank == 0) {
		sleep(1);
		CHECK(kill(pid, SIGSTOP) == 0);
		for (size_t i = 0; i < sizeof requests / sizeof(MPI_Request); i++) {
			MPI_Isend(data, sizeof data, MPI_CHAR, 1, 0, WORLD, requests + i);
			MPI_Request_free(requests + i);
		}
	}
	exit(MPI_Finalize() || kill(pid, SIGCONT));
}

int main(int argc, char **argv)
{
	int provided;

	MPI_Init_thread(&argc, &argv, getenv("THREADS") ? MPI_THREAD_MULTIPLE : MPI_THREAD_SINGLE, &provided);
	MPI_Comm_rank(WORLD, &rank);
	for (int i = 1; i < argc; i++) {
		if (!strcmp(argv[i], "windows"))
			windows();
		else if (!strcmp(argv[i], "spawn"))
			spawn(argv[0]);
		else if (!strcmp(argv[i], "all-to-all"))
			all_to_all();
		else if (!strcmp(argv[i], "graphs"))
			graphs();
		else if (!strcmp(argv[i], "ready"))
			dprintf(STDOUT_FILENO, "ready\n");
		else if (!strcmp(argv[i], "await-go"))
			while (access("go", F_OK) != 0)
				usleep(10000);
		else if (!strcmp(argv[i], "backlog"))
			finalize_with_backlog();
		else if (!strcmp(argv[i], "absent"))
			absent();
		else if (!strcmp(argv[i], "remap"))
			remap();
		else if (!strcmp(argv[i], "column"))
			column();
		else if (!strcmp(argv[i], "ping-pong"))
			ping_pong();
		else if (!strcmp(argv[i], "flood"))
			flood();
		else if (!strcmp(argv[i], "limit"))
			print_descriptor_limit();
		else if (!strcmp(argv[i], "death"))
			death();
		else if (!strncmp(argv[i], "compute=", 8))
			sleep(rank ? (unsigned int)strtoul(argv[i] + 8, NULL, 10) : 0);
		else
			transfer((int)strtol(argv[i], NULL, 10));
	}
	puts("done");
	return MPI_Finalize();
}
