/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Every send mode, collective and one-sided operation at the sizes around which a protocol changes. The program checks its own
 * results, and each rank prints "done".
 */
#include <mpi.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define WORLD MPI_COMM_WORLD
#define WORDS 70000
#define RESTARTS 3
#define COUNT(array) (int)(sizeof(array) / sizeof *(array))
#define CHECK(condition) check(condition, __func__, #condition, words)

static int rank, size, left, right, has_components;
static int out[2 * WORDS], in[2 * WORDS], memory[3 * WORDS];

/* Open MPI calls this while it waits. On a busy machine, a real yield would lose a time slice in each round trip. */
int sched_yield(void)
{
	return usleep(20);
}

static void check(int holds, const char *function, const char *condition, int words)
{
	if (holds)
		return;
	fprintf(stderr, "rank %d, %s, %d words: %s\n", rank, function, words, condition);
	MPI_Abort(WORLD, 1);
}

static void fill(int *to, int words, int salt)
{
	for (int i = 0; i < words; i++)
		to[i] = salt + i;
}

/* Whether every stride-th word is factor * (salt + its number). */
static int has(const int *from, int words, int stride, int salt, int factor)
{
	for (long i = 0; i < words; i++)
		if (from[i * stride] != factor * (salt + i))
			return 0;
	return 1;
}

/* NOLINTBEGIN(clang-analyzer-optin.mpi.MPI-Checker): it knows neither persistent requests nor those of windows */
static void sends(int words)
{
	static __typeof__(MPI_Send) *const blocking[] = {MPI_Send, MPI_Ssend, MPI_Bsend, MPI_Rsend};
	static __typeof__(MPI_Send_init) *const inits[] = {MPI_Send_init, MPI_Ssend_init, MPI_Bsend_init,
							   MPI_Rsend_init};

	for (int mode = 0; mode < COUNT(inits); mode++) {
		MPI_Request receive, send, copy;
		int index;

		inits[mode](out, words, MPI_INT, right, 0, WORLD, &send);
		copy = send;
		for (int step = 0; step <= RESTARTS; step++) {
			fill(out, words, 10 * mode + step + rank);
			MPI_Irecv(in, WORDS, MPI_INT, left, 0, WORLD, &receive);
			MPI_Barrier(WORLD);
			if (step == RESTARTS)
				blocking[mode](out, words, MPI_INT, right, 0, WORLD);
			else if (step % 2)
				MPI_Startall(1, &send);
			else
				MPI_Start(&copy); /* as in a program that keeps its handles in two arrays */
			MPI_Waitany(1, &send, &index, MPI_STATUS_IGNORE);
			CHECK(index == (step == RESTARTS ? MPI_UNDEFINED : 0) && send == copy);
			memset(out, 0, (size_t)words * sizeof *out);
			MPI_Wait(&receive, MPI_STATUS_IGNORE);
			CHECK(has(in, words, 1, 10 * mode + step + left, 1));
		}
		MPI_Request_free(&send);
	}
}

/* Restarts a buffered send of a column while its earlier messages have not been received, and again after that. */
static void buffered_columns(int words)
{
	MPI_Datatype column;
	MPI_Request send, copy;
	MPI_Comm comm;

	MPI_Comm_dup(WORLD, &comm);
	MPI_Type_vector(words, 1, 2, MPI_INT, &column);
	MPI_Type_commit(&column);
	MPI_Bsend_init(out, 1, column, right, 0, comm, &send);
	copy = send;
	MPI_Type_free(&column);
	for (int first = 0; first < 2 * RESTARTS; first += RESTARTS) {
		for (int step = first; step < first + RESTARTS; step++) {
			for (long i = 0; i < words; i++)
				out[2 * i] = step + (int)i;
			MPI_Start(step % 2 ? &send : &copy);
			MPI_Wait(&send, MPI_STATUS_IGNORE);
			CHECK(send == copy);
		}
		for (int step = first; step < first + RESTARTS; step++) {
			MPI_Recv(in, words, MPI_INT, left, 0, comm, MPI_STATUS_IGNORE);
			CHECK(has(in, words, 1, step, 1));
		}
		MPI_Barrier(WORLD);
	}
	MPI_Comm_free(&comm);
	MPI_Request_free(&send);
}

static void allreduces(MPI_Comm comm, int words)
{
	int ranks, own;

	MPI_Comm_size(comm, &ranks);
	MPI_Comm_rank(comm, &own);
	fill(out, words, own);
	in[words] = -1;
	MPI_Allreduce(out, in, words, MPI_INT, MPI_MAX, comm);
	CHECK(has(in, words, 1, ranks - 1, 1) && has(out, words, 1, own, 1));
	MPI_Allreduce(MPI_IN_PLACE, in, words, MPI_INT, MPI_SUM, comm);
	CHECK(has(in, words, 1, ranks - 1, ranks));
	MPI_Allreduce(out, in, words, MPI_INT, MPI_SUM, comm);
	for (int i = 0; i < words; i++)
		CHECK(in[i] == ranks * i + ranks * (ranks - 1) / 2);
	CHECK(in[words] == -1);
}

static void collectives(MPI_Comm comm, int words)
{
	int ranks, own, mixes;
	MPI_Datatype column;

	MPI_Comm_size(comm, &ranks);
	MPI_Comm_rank(comm, &own);
	/* Ranks need to agree only on the signature, but Open MPI's own collectives then fail without data and with much. */
	mixes = own % 2 == 0 && (has_components || (words > 0 && words <= 257));
	MPI_Type_vector(words, 1, 2, MPI_INT, &column);
	MPI_Type_commit(&column);
	for (int root = 0; root < ranks; root++) {
		fill(in, words, own == root ? root : -1);
		if (own == root || !mixes)
			MPI_Bcast(in, words, MPI_INT, root, comm);
		else
			MPI_Bcast(in, 1, column, root, comm);
		CHECK(has(in, words, own == root || !mixes ? 1 : 2, root, 1));
		fill(out, words, root);
		MPI_Reduce(own == root && root % 2 ? MPI_IN_PLACE : out, root % 2 && own == root ? out : in, words,
			   MPI_INT, MPI_SUM, root, comm);
		CHECK(own != root || has(root % 2 ? out : in, words, 1, root, ranks));
	}
	allreduces(comm, words);
	MPI_Type_free(&column);
}

/* Writes the right neighbour's memory, adds to it twice, and reads it back, with and without requests. */
static void accesses(MPI_Win window, int words, MPI_Datatype target, int count, int requests)
{
	MPI_Request request = MPI_REQUEST_NULL;
	MPI_Datatype column;

	MPI_Type_vector(words, 1, 2, MPI_INT, &column);
	MPI_Type_commit(&column);
	fill(out, words, words + requests);
	MPI_Win_lock(MPI_LOCK_EXCLUSIVE, right, 0, window);
	if (requests)
		MPI_Rput(out, words, MPI_INT, right, 1, count, target, window, &request);
	else
		MPI_Put(out, words, MPI_INT, right, 1, count, target, window);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	MPI_Win_flush(right, window);
	if (requests) {
		MPI_Raccumulate(out, words, MPI_INT, right, 1, count, target, MPI_SUM, window, &request);
		MPI_Wait(&request, MPI_STATUS_IGNORE);
		MPI_Rget_accumulate(out, words, MPI_INT, in, words, MPI_INT, right, 1, count, target, MPI_SUM, window,
				    &request);
		MPI_Wait(&request, MPI_STATUS_IGNORE);
	} else {
		MPI_Accumulate(out, words, MPI_INT, right, 1, count, target, MPI_SUM, window);
		MPI_Get_accumulate(out, words, MPI_INT, in, words, MPI_INT, right, 1, count, target, MPI_SUM, window);
		MPI_Win_flush_local(right, window);
	}
	CHECK(has(in, words, 1, words + requests, 2));
	MPI_Win_flush_all(window);
	if (requests)
		MPI_Rget(in, words, MPI_INT, right, 1, count, target, window, &request);
	else
		MPI_Get(in, 1, column, right, 1, count, target, window);
	MPI_Type_free(&column);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	MPI_Win_unlock(right, window);
	CHECK(has(in, words, requests ? 1 : 2, words + requests, 3));
}
/* NOLINTEND(clang-analyzer-optin.mpi.MPI-Checker) */

/* Blocks at irregular distances, of which no three form a stride. */
static void scattered_accesses(MPI_Win window, int words)
{
	static int offsets[WORDS];
	MPI_Datatype scattered;

	for (int i = 0; i < words; i++)
		offsets[i] = 3 * i + i % 2;
	MPI_Type_create_indexed_block(words, 1, offsets, MPI_INT, &scattered);
	MPI_Type_commit(&scattered);
	accesses(window, words, scattered, 1, 0);
	MPI_Type_free(&scattered);
}

/* The index of one MPI_SHORT_INT touches the value of the next, so most blocks of these end within an element. */
static void scattered_pairs(MPI_Win window, int words)
{
	struct pair {
		short value;
		int index;
	} *ours = (void *)out, *theirs = (void *)in;
	MPI_Datatype pairs;

	MPI_Type_vector(words / 4, 2, 3, MPI_SHORT_INT, &pairs);
	MPI_Type_commit(&pairs);
	for (int i = 0; i < words / 2; i++)
		ours[i] = (struct pair){(short)i, -i};
	MPI_Win_lock(MPI_LOCK_EXCLUSIVE, right, 0, window);
	MPI_Accumulate(ours, words / 2, MPI_SHORT_INT, right, 0, 1, pairs, MPI_REPLACE, window);
	MPI_Get_accumulate(ours, words / 2, MPI_SHORT_INT, theirs, words / 2, MPI_SHORT_INT, right, 0, 1, pairs,
			   MPI_MAXLOC, window);
	MPI_Win_unlock(right, window);
	for (int i = 0; i < words / 2; i++)
		CHECK(theirs[i].value == i && theirs[i].index == -i);
	MPI_Type_free(&pairs);
}

int main(void)
{
	/* In bytes, with and without headers: 1 KiB, 4 KiB, 8 KiB, 16 KiB, 48 KiB, 64 KiB and 256 KiB. */
	static const int sizes[] = {0,     1,     242,   243,   252,   253,   257,  1010,  1011,
				    1020,  1021,  1025,  2048,  2049,  4096,  4097, 12288, 12289,
				    16360, 16370, 16371, 16385, 65535, 65536, 65537};
	static char buffered[8 * sizeof out];
	MPI_Comm three, mixed;
	MPI_Win window;

	has_components = !strncmp(getenv("OMPI_MCA_hook") ?: "", "weft", 4);
	MPI_Init(NULL, NULL);
	MPI_Comm_rank(WORLD, &rank);
	MPI_Comm_size(WORLD, &size);
	left = (rank + size - 1) % size;
	right = (rank + 1) % size;
	MPI_Buffer_attach(buffered, sizeof buffered);
	MPI_Comm_split(WORLD, rank > 0, -rank, &three);
	MPI_Win_create(memory, sizeof memory, sizeof *memory, MPI_INFO_NULL, WORLD, &window);
	for (int i = 0; i < COUNT(sizes); i++) {
		sends(sizes[i]);
		buffered_columns(sizes[i]);
		collectives(i % 2 ? three : WORLD, sizes[i]);
		accesses(window, sizes[i], MPI_INT, sizes[i], sizes[i] > 4097 || i % 2);
	}
	/* Around 128 KiB for each rank, where the ring begins, with ranks that alternate between hosts. */
	MPI_Comm_split(WORLD, 0, rank % 2, &mixed);
	for (int words = 131071; words <= 131075; words += 2) {
		allreduces(mixed, words);
		allreduces(three, words);
	}
	MPI_Comm_free(&mixed);
	scattered_accesses(window, 1100);
	if (has_components)
		scattered_pairs(window, 1600);
	MPI_Win_free(&window);
	MPI_Comm_free(&three);
	puts("done");
	return MPI_Finalize();
}
