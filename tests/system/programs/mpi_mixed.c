/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: mpi_mixed SEED [threads | burst]
 * A seeded mix of MPI operations and datatypes. After each step, rank 0 prints a digest of what all ranks received. The output
 * depends only on the arguments and the number of ranks, so it must be the same over any transport.
 * With "burst" it runs only that step, which checks itself.
 */
#include <inttypes.h>
#include <mpi.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define WORDS (1 << 18) /* in a buffer */
#define RANKS_MAX 8
#define BURST 100000
#define STRIDE 2654435761u /* between the values of two words */
#define THREADS 2
#define COUNT(array) (int)(sizeof(array) / sizeof *(array))

enum { LAYOUTS = 7, SEND_MODES = 8, RECEIVE_MODES = 4, FLAVORS = 3, EPOCHS = 4 };

struct run {
	MPI_Comm comm;
	uint64_t random; /* the same on all ranks */
	uint64_t digest;
	unsigned int out[WORDS], in[WORDS];
};

struct window {
	MPI_Win handle;
	unsigned int *memory;
	MPI_Aint bases[RANKS_MAX];
};

static int rank, size, left, right;

/* Open MPI calls this while it waits. On a busy machine, a real yield would lose a time slice in each round trip. */
int sched_yield(void)
{
	return usleep(20);
}

static int draw(struct run *run, int below)
{
	run->random = run->random * 6364136223846793005u + 1442695040888963407u;
	return (int)(run->random >> 33) % below;
}

/* An even number of words, near one of the sizes at which protocols change. */
static int draw_length(struct run *run)
{
	static const int pairs[] = {1, 20, 115, 500, 1015, 2040, 6135, 8175, 32760};
	int least = pairs[draw(run, COUNT(pairs))];

	return 2 * (least + draw(run, 20));
}

static void absorb(struct run *run, const unsigned int *words, int count)
{
	for (int i = 0; i < count; i++)
		run->digest = (run->digest ^ words[i]) * 0x100000001b3;
}

static void refill(struct run *run)
{
	unsigned int salt = (unsigned int)(draw(run, 1 << 30) + rank * 7919);

	for (unsigned int i = 0; i < WORDS; i++)
		run->out[i] = (i + salt) * STRIDE;
	memset(run->in, 0, sizeof run->in);
}

static void report(struct run *run, const char *name, int step)
{
	uint64_t sum = 0;

	MPI_Reduce(&run->digest, &sum, 1, MPI_UINT64_T, MPI_SUM, 0, run->comm);
	if (rank == 0)
		dprintf(1, "%s %d %016" PRIx64 "\n", name, step, sum);
	run->digest = (uint64_t)rank;
}

/* A datatype of `words` words, which spans at most three times as many, plus three. */
static MPI_Datatype make_type(int layout, int words)
{
	MPI_Datatype type, word = MPI_UNSIGNED;
	int half = words / 2;

	if (layout == 0)
		MPI_Type_contiguous(words, word, &type);
	else if (layout == 1) /* contiguous, at an offset */
		MPI_Type_create_subarray(2, (int[]){3, words}, (int[]){1, words}, (int[]){1, 0}, MPI_ORDER_C, word,
					 &type);
	else if (layout == 2)
		MPI_Type_create_indexed_block(1, words, (int[]){3}, word, &type);
	else if (layout == 3)
		MPI_Type_indexed(2, (int[]){half, half}, (int[]){words, 1}, word, &type);
	else if (layout == 4)
		MPI_Type_create_struct(2, (int[]){1, words - 1}, (MPI_Aint[]){4, 16}, (MPI_Datatype[]){word, word},
				       &type);
	else if (layout == 5)
		MPI_Type_vector(half, 2, 3, word, &type);
	else /* a column */
		MPI_Type_create_subarray(2, (int[]){words, 2}, (int[]){words, 1}, (int[]){0, 1}, MPI_ORDER_C, word,
					 &type);
	MPI_Type_commit(&type);
	return type;
}

/* NOLINTBEGIN(clang-analyzer-optin.mpi.MPI-Checker): it knows neither persistent requests nor calls through a table */
static void exchange(struct run *run, int send_mode, int receive_mode, int layout)
{
	static __typeof__(MPI_Isend) *const sends[SEND_MODES] = {MPI_Isend,      MPI_Issend,    MPI_Ibsend,
								 MPI_Irsend,     MPI_Send_init, MPI_Ssend_init,
								 MPI_Bsend_init, MPI_Rsend_init};
	int words = draw_length(run), tag = draw(run, 32768), source = draw(run, 2) ? left : MPI_ANY_SOURCE, received;
	MPI_Datatype from = make_type(layout, words), to = make_type(draw(run, LAYOUTS), words);
	MPI_Request requests[2];
	MPI_Status statuses[2];
	MPI_Message message;

	refill(run);
	if (send_mode % 4 == 3) /* a ready send needs a posted receive */
		receive_mode %= 2;
	if (receive_mode == 0) {
		MPI_Irecv(run->in, 1, to, source, tag, run->comm, requests);
	} else if (receive_mode == 1) {
		MPI_Recv_init(run->in, 1, to, source, MPI_ANY_TAG, run->comm, requests);
		MPI_Start(requests);
	}
	MPI_Barrier(run->comm);
	sends[send_mode](run->out, 1, from, right, tag, run->comm, requests + 1);
	if (send_mode >= 4)
		MPI_Start(requests + 1);
	if (receive_mode == 2) {
		MPI_Probe(source, MPI_ANY_TAG, run->comm, statuses);
		MPI_Irecv(run->in, 1, to, statuses->MPI_SOURCE, statuses->MPI_TAG, run->comm, requests);
	} else if (receive_mode == 3) {
		MPI_Mprobe(source, tag, run->comm, &message, statuses);
		MPI_Imrecv(run->in, 1, to, &message, requests);
	}
	MPI_Waitall(2, requests, statuses);
	MPI_Get_elements(statuses, to, &received);
	absorb(run, (unsigned int[]){received, statuses->MPI_SOURCE, statuses->MPI_TAG}, 3);
	absorb(run, run->in, 3 * words + 4);
	for (int i = 0; i < 2; i++)
		if (requests[i] != MPI_REQUEST_NULL)
			MPI_Request_free(requests + i);
	MPI_Type_free(&from);
	MPI_Type_free(&to);
}

static void collectives(struct run *run, int layout)
{
	int words = 2 + draw_length(run) / (2 * size) * 2, ones[RANKS_MAX], offsets[RANKS_MAX];
	MPI_Datatype type = make_type(layout, words), types[RANKS_MAX];
	MPI_Request request;

	refill(run);
	for (int i = 0; i < size; i++) {
		ones[i] = 1;
		offsets[i] = i * (3 * words + 4) * 4;
		types[i] = type;
	}
	MPI_Alltoallw(run->out, ones, offsets, types, run->in, ones, offsets, types, run->comm);
	absorb(run, run->in, WORDS);
	MPI_Iallreduce(run->out, run->in, words, MPI_UNSIGNED, MPI_BXOR, run->comm, &request);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	MPI_Sendrecv_replace(run->out, 1, type, right, 0, left, 0, run->comm, MPI_STATUS_IGNORE);
	MPI_Bcast(run->out, 1, type, draw(run, size), run->comm);
	absorb(run, run->in, words);
	absorb(run, run->out, WORDS);
	MPI_Type_free(&type);
}
/* NOLINTEND(clang-analyzer-optin.mpi.MPI-Checker) */

static void begin_epoch(struct run *run, MPI_Win window, int epoch)
{
	MPI_Group all;

	MPI_Barrier(run->comm);
	if (epoch == 0) {
		MPI_Win_fence(MPI_MODE_NOPRECEDE, window);
	} else if (epoch == 1) {
		MPI_Win_lock(MPI_LOCK_EXCLUSIVE, right, 0, window);
	} else if (epoch == 2) {
		MPI_Win_lock_all(0, window);
	} else {
		MPI_Win_get_group(window, &all);
		MPI_Win_post(all, 0, window);
		MPI_Win_start(all, 0, window);
		MPI_Group_free(&all);
	}
}

static void end_epoch(struct run *run, const struct window *window, int epoch)
{
	if (epoch == 0) {
		MPI_Win_fence(MPI_MODE_NOSUCCEED, window->handle);
	} else if (epoch == 1) {
		MPI_Win_unlock(right, window->handle);
	} else if (epoch == 2) {
		MPI_Win_unlock_all(window->handle);
	} else {
		MPI_Win_complete(window->handle);
		MPI_Win_wait(window->handle);
	}
	MPI_Barrier(run->comm);
	MPI_Win_lock(MPI_LOCK_SHARED, rank, 0, window->handle);
	absorb(run, window->memory, WORDS);
	MPI_Win_unlock(rank, window->handle);
	absorb(run, run->in, WORDS);
}

static void access_window(struct run *run, const struct window *window, int call, MPI_Op op)
{
	int epoch = draw(run, EPOCHS), layout = draw(run, LAYOUTS);
	int words = layout >= 5 ? 2 + 2 * draw(run, 8) : draw_length(run); /* each block takes a round trip */
	MPI_Datatype type = make_type(layout, words), word = MPI_UNSIGNED;
	MPI_Aint start = window->bases[right], end = start + (MPI_Aint)sizeof run->in;
	unsigned int *last = run->in + WORDS;

	refill(run);
	begin_epoch(run, window->handle, epoch);
	if (call == 0)
		MPI_Put(run->out, words, word, right, start, 1, type, window->handle);
	else if (call == 1)
		MPI_Get(run->in, words, word, right, start, 1, type, window->handle);
	else if (call == 2 && op != MPI_NO_OP)
		MPI_Accumulate(run->out, words, word, right, start, 1, type, op, window->handle);
	else
		MPI_Get_accumulate(run->out, words, word, run->in, words, word, right, start, 1, type, op,
				   window->handle);
	MPI_Fetch_and_op(run->out, last - 2, MPI_UINT64_T, right, end - 8, op, window->handle);
	MPI_Compare_and_swap(run->out, last - 4, last - 3, word, right, end - 12, window->handle);
	if (epoch != 1) /* all ranks contend for one word */
		MPI_Accumulate(run->out, 1, word, 0, window->bases[0] + (end - start) - 24, 1, word, MPI_SUM,
			       window->handle);
	end_epoch(run, window, epoch);
	MPI_Type_free(&type);
}

static void windows(struct run *run, int flavor)
{
	static const char *const names[FLAVORS] = {"created-window", "allocated-window", "dynamic-window"};
	static _Alignas(8) unsigned int memory[WORDS];
	MPI_Op ops[] = {MPI_SUM,  MPI_PROD,    MPI_MAX,  MPI_MIN, MPI_LAND, MPI_LOR,
			MPI_LXOR, MPI_REPLACE, MPI_BAND, MPI_BOR, MPI_BXOR, MPI_NO_OP};
	struct window window = {.memory = memory};
	MPI_Aint base = 0;

	if (flavor == 0) {
		MPI_Win_create(memory, sizeof memory, 1, MPI_INFO_NULL, run->comm, &window.handle);
	} else if (flavor == 1) {
		MPI_Win_allocate(sizeof memory, 1, MPI_INFO_NULL, run->comm, &window.memory, &window.handle);
	} else {
		MPI_Win_create_dynamic(MPI_INFO_NULL, run->comm, &window.handle);
		MPI_Win_attach(window.handle, memory, sizeof memory);
		MPI_Get_address(memory, &base);
	}
	memset(window.memory, 0, sizeof memory);
	MPI_Allgather(&base, 1, MPI_AINT, window.bases, 1, MPI_AINT, run->comm);
	for (int i = 0; i < COUNT(ops); i++) {
		access_window(run, &window, (i + flavor) % 4, ops[i]);
		report(run, names[flavor], i);
	}
	if (flavor == 2)
		MPI_Win_detach(window.handle, memory);
	MPI_Win_free(&window.handle);
}

/* More sends in flight than a 16-bit sequence number can count, of which the last is received first. */
static void burst(struct run *run)
{
	static MPI_Request requests[BURST];

	refill(run);
	for (int i = 0; rank == size - 1 && i < BURST; i++)
		MPI_Isend(run->out + i, 1, MPI_UNSIGNED, 0, i == BURST - 1, run->comm, requests + i);
	for (int i = 0; rank == size - 1 && i < BURST; i++)
		MPI_Wait(requests + i, MPI_STATUS_IGNORE);
	for (int i = 0; rank == 0 && i < BURST; i++) {
		MPI_Recv(run->in, 1, MPI_UNSIGNED, size - 1, i == 0, run->comm, MPI_STATUS_IGNORE);
		if (i > 1 && run->in[0] - run->in[1] != STRIDE)
			MPI_Abort(run->comm, 1);
		run->in[1] = run->in[0];
	}
}

static void *exchange_in_thread(void *run)
{
	for (int i = 0; i < SEND_MODES; i++)
		exchange(run, i, draw(run, RECEIVE_MODES), i % LAYOUTS);
	return NULL;
}

static void threads(struct run *run)
{
	static struct run runs[THREADS];
	pthread_t ids[THREADS];

	for (int i = 0; i < THREADS; i++) {
		runs[i].random = (uint64_t)draw(run, 1 << 30);
		MPI_Comm_dup(run->comm, &runs[i].comm);
		if (pthread_create(ids + i, NULL, exchange_in_thread, runs + i))
			abort();
	}
	for (int i = 0; i < THREADS; i++) {
		pthread_join(ids[i], NULL);
		report(runs + i, "thread", i);
		MPI_Comm_free(&runs[i].comm);
	}
}

int main(int argc, char **argv)
{
	static char buffered[16 << 20];
	static struct run run;
	int wanted = argc > 2 ? MPI_THREAD_MULTIPLE : MPI_THREAD_SINGLE, provided;

	MPI_Init_thread(&argc, &argv, wanted, &provided);
	run.comm = MPI_COMM_WORLD;
	MPI_Comm_rank(run.comm, &rank);
	MPI_Comm_size(run.comm, &size);
	if (argc < 2 || size > RANKS_MAX || provided < wanted)
		return MPI_Abort(run.comm, 2);
	if (!strcmp(argv[argc - 1], "burst")) {
		burst(&run);
		return MPI_Finalize();
	}
	run.random = strtoull(argv[1], NULL, 0);
	left = (rank + size - 1) % size;
	right = (rank + 1) % size;
	MPI_Buffer_attach(buffered, sizeof buffered);
	for (int i = 0; i < SEND_MODES * LAYOUTS; i++) {
		exchange(&run, i % SEND_MODES, i / SEND_MODES % RECEIVE_MODES, i % LAYOUTS);
		report(&run, "message", i);
	}
	for (int layout = 0; layout < LAYOUTS; layout++) {
		collectives(&run, layout);
		report(&run, "collective", layout);
	}
	for (int flavor = 0; flavor < FLAVORS; flavor++)
		windows(&run, flavor);
	if (argc > 2)
		threads(&run);
	return MPI_Finalize();
}
