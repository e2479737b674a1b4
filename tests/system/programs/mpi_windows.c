/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Uses of windows that fail on Open MPI's or MPICH's own transports, so this program checks its own results.
 */
#include <mpi.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define WORLD MPI_COMM_WORLD
#define BLOCK 20000
#define PAIRS 4
#define REGIONS 100
#define CHECK(condition) check(condition, __func__, #condition)

static int rank, size;

/* Open MPI calls this while it waits. On a busy machine, a real yield would lose a time slice in each round trip. */
int sched_yield(void)
{
	return usleep(20);
}

static void check(int holds, const char *function, const char *condition)
{
	if (holds)
		return;
	fprintf(stderr, "rank %d, %s: %s\n", rank, function, condition);
	MPI_Abort(WORLD, 1);
}

static void different_displacement_units(void)
{
	char bytes[64] = {0};
	MPI_Aint unit = rank + 2;
	MPI_Win window;

	MPI_Win_create(bytes, sizeof bytes, (int)unit, MPI_INFO_NULL, WORLD, &window);
	MPI_Win_fence(0, window);
	MPI_Put("x", 1, MPI_CHAR, rank, 1, 1, MPI_CHAR, window);
	MPI_Put("y", 1, MPI_CHAR, (rank + 1) % size, 2, 1, MPI_CHAR, window);
	MPI_Win_fence(MPI_MODE_NOSUCCEED, window);
	CHECK(bytes[unit] == 'x' && bytes[2 * unit] == 'y');
	MPI_Win_free(&window);
}

static void disjoint_communicators(void)
{
	MPI_Comm half;

	MPI_Comm_split(WORLD, rank % 2, rank, &half);
	for (int i = 0; i < 10; i++) {
		MPI_Win window;
		int first = -1;

		MPI_Barrier(WORLD);
		MPI_Win_create(&rank, sizeof rank, 1, MPI_INFO_NULL, half, &window);
		MPI_Win_fence(0, window);
		MPI_Get(&first, 1, MPI_INT, 0, 0, 1, MPI_INT, window);
		MPI_Win_fence(MPI_MODE_NOSUCCEED, window);
		CHECK(first == rank % 2);
		MPI_Win_free(&window);
	}
	MPI_Comm_free(&half);
}

static void many_attached_regions(void)
{
	static char regions[REGIONS][1 << 17]; /* far apart, or they would be merged */
	MPI_Aint last;
	MPI_Win window;

	MPI_Win_create_dynamic(MPI_INFO_NULL, WORLD, &window);
	for (int i = 0; i < REGIONS; i++)
		MPI_Win_attach(window, regions[i], size);
	MPI_Get_address(regions[REGIONS - 1], &last);
	MPI_Bcast(&last, 1, MPI_AINT, 0, WORLD);
	MPI_Win_fence(0, window);
	MPI_Put("x", 1, MPI_CHAR, 0, last + rank, 1, MPI_CHAR, window);
	MPI_Win_fence(MPI_MODE_NOSUCCEED, window);
	CHECK(rank || strspn(regions[REGIONS - 1], "x") == (size_t)size);
	for (int i = 0; i < REGIONS; i++)
		MPI_Win_detach(window, regions[i]);
	MPI_Win_free(&window);
}

/* NOLINTBEGIN(clang-analyzer-optin.mpi.MPI-Checker): it does not know the requests of windows */
static void requests_with_a_strided_buffer(void)
{
	char bytes[4] = {0}, got[] = ".....";
	int next = (rank + 1) % size;
	MPI_Datatype strided;
	MPI_Request request;
	MPI_Win window;

	MPI_Type_vector(3, 1, 2, MPI_CHAR, &strided);
	MPI_Type_commit(&strided);
	MPI_Win_create(bytes, sizeof bytes, 1, MPI_INFO_NULL, WORLD, &window);
	MPI_Win_lock_all(0, window);
	MPI_Rput("a-b-c", 1, strided, next, 0, 3, MPI_CHAR, window, &request);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	MPI_Win_flush(next, window);
	MPI_Rget(got, 1, strided, next, 0, 3, MPI_CHAR, window, &request);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	CHECK(!strcmp(got, "a.b.c"));
#ifdef MPICH /* mpi4py calls the large-count forms */
	MPI_Rput_c("d-e-f", 1, strided, next, 0, 3, MPI_CHAR, window, &request);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	MPI_Win_flush(next, window);
	MPI_Rget_c(got, 1, strided, next, 0, 3, MPI_CHAR, window, &request);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	CHECK(!strcmp(got, "d.e.f"));
#endif
	MPI_Win_unlock_all(window);
	MPI_Win_free(&window);
	MPI_Type_free(&strided);
}

static void requests_with_large_target_blocks(void)
{
	static char bytes[3 * BLOCK], sent[2 * BLOCK], got[2 * BLOCK];
	int next = (rank + 1) % size;
	MPI_Datatype blocks;
	MPI_Request request;
	MPI_Win window;

	memset(sent, rank + 1, sizeof sent);
	MPI_Type_vector(2, BLOCK, 2 * BLOCK, MPI_CHAR, &blocks);
	MPI_Type_commit(&blocks);
	MPI_Win_create(bytes, sizeof bytes, 1, MPI_INFO_NULL, WORLD, &window);
	MPI_Win_lock_all(0, window);
	MPI_Rput(sent, sizeof sent, MPI_CHAR, next, 0, 1, blocks, window, &request);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	MPI_Win_flush(next, window);
	MPI_Rget(got, sizeof got, MPI_CHAR, next, 0, 1, blocks, window, &request);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	CHECK(!memcmp(got, sent, sizeof got));
	MPI_Win_unlock_all(window);
	MPI_Win_free(&window);
	MPI_Type_free(&blocks);
}

/* Reduces all ranks' pairs into the last rank's memory with one of the accumulating calls, and reads them back. */
static void reduce_pairs(MPI_Win window, int call, MPI_Datatype type, MPI_Op op, const char *mine, char *result)
{
	MPI_Request request = MPI_REQUEST_NULL;
	MPI_Aint lower, extent;
	int root = size - 1;

	MPI_Type_get_extent(type, &lower, &extent);
	MPI_Win_lock_all(0, window);
	MPI_Barrier(WORLD);
	if (rank == 0)
		MPI_Accumulate(mine, PAIRS, type, root, 0, PAIRS, type, MPI_REPLACE, window);
	MPI_Win_flush(root, window);
	MPI_Barrier(WORLD);
	if (call == 0)
		MPI_Raccumulate(mine, PAIRS, type, root, 0, PAIRS, type, op, window, &request);
	else if (call == 1)
		MPI_Rget_accumulate(mine, PAIRS, type, result, PAIRS, type, root, 0, PAIRS, type, op, window, &request);
	else
		for (MPI_Aint at = 0; at < PAIRS * extent; at += extent)
			MPI_Fetch_and_op(mine + at, result + at, type, root, at, op, window);
	MPI_Wait(&request, MPI_STATUS_IGNORE);
	MPI_Win_flush(root, window);
	MPI_Barrier(WORLD);
	MPI_Get_accumulate(NULL, 0, type, result, PAIRS, type, root, 0, PAIRS, type, MPI_NO_OP, window);
	MPI_Win_unlock_all(window);
}
/* NOLINTEND(clang-analyzer-optin.mpi.MPI-Checker) */

#define DEFINE_PAIRS(name, value_type, type)                                                           \
	static void name(MPI_Win window, int call, MPI_Op op)                                          \
	{                                                                                              \
		struct {                                                                               \
			value_type value;                                                              \
			int index;                                                                     \
		} mine[PAIRS], got[PAIRS] = {0}, expected[PAIRS];                                      \
                                                                                                       \
		for (int i = 0; i < PAIRS; i++) {                                                      \
			mine[i].value = (value_type)((rank + i) % size - call);                        \
			mine[i].index = 100000 * (rank + 1);                                           \
		}                                                                                      \
		MPI_Allreduce(mine, expected, PAIRS, type, op, WORLD);                                 \
		reduce_pairs(window, call, type, op, (char *)mine, (char *)got);                       \
		for (int i = 0; i < PAIRS; i++)                                                        \
			CHECK(got[i].value == expected[i].value && got[i].index == expected[i].index); \
	}

DEFINE_PAIRS(short_pairs, short, MPI_SHORT_INT)
DEFINE_PAIRS(long_pairs, long, MPI_LONG_INT)
DEFINE_PAIRS(double_pairs, double, MPI_DOUBLE_INT)
DEFINE_PAIRS(long_double_pairs, long double, MPI_LONG_DOUBLE_INT)

static void padded_pairs(void)
{
	static long double memory[2 * PAIRS];
	MPI_Win window;

	MPI_Win_create(memory, sizeof memory, 1, MPI_INFO_NULL, WORLD, &window);
	for (int call = 0; call < 3; call++) {
		MPI_Op op = call % 2 ? MPI_MINLOC : MPI_MAXLOC;

		short_pairs(window, call, op);
		long_pairs(window, call, op);
		double_pairs(window, call, op);
		long_double_pairs(window, call, op);
	}
	MPI_Win_free(&window);
}

int main(void)
{
	MPI_Init(NULL, NULL);
	MPI_Comm_rank(WORLD, &rank);
	MPI_Comm_size(WORLD, &size);
	different_displacement_units();
	disjoint_communicators();
	many_attached_regions();
	requests_with_a_strided_buffer();
	requests_with_large_target_blocks();
	padded_pairs();
	puts("done");
	return MPI_Finalize();
}
