/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ways of using MPI that depend on how a transport waits, counts or uses the stack. The arguments name those to run.
 */
#define _GNU_SOURCE 1
#include <dlfcn.h>
#include <mpi.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define WORLD MPI_COMM_WORLD
#define WORDS 20000
#define THREADS 4
#define CHECK(condition) check(condition, __func__, #condition)

static int rank, size, left, right, memory[WORDS];
static MPI_Win window;
static _Thread_local int pauses_after_unlock;

/* Open MPI calls this while it waits. On a busy machine, a real yield would lose a time slice in each round trip. */
int sched_yield(void)
{
	return usleep(20);
}

/* Imitates a thread that is preempted when a transport has just taken its operation. */
int pthread_mutex_unlock(pthread_mutex_t *mutex)
{
	static int (*_Atomic unlock)(pthread_mutex_t *);
	int rc;

	if (!unlock)
		unlock = dlsym(RTLD_NEXT, "pthread_mutex_unlock");
	rc = unlock(mutex);
	if (pauses_after_unlock)
		usleep(500);
	return rc;
}

static void check(int holds, const char *function, const char *condition)
{
	if (holds)
		return;
	fprintf(stderr, "rank %d, %s: %s\n", rank, function, condition);
	MPI_Abort(WORLD, 1);
}

/* Every third epoch has no access, so MPI_Win_complete must match the post. */
static void start_before_post(void)
{
	MPI_Group all, origin, target;

	MPI_Comm_group(WORLD, &all);
	MPI_Group_incl(all, 1, &left, &origin);
	MPI_Group_incl(all, 1, &right, &target);
	for (int step = 1; step < 10; step++) {
		MPI_Win_start(target, 0, window);
		usleep(rank == step % size ? 5000 : 0); /* an access that comes too early is overwritten */
		memory[0] = 0;
		MPI_Win_post(origin, 0, window);
		if (step % 3)
			MPI_Put(&step, 1, MPI_INT, right, 0, 1, MPI_INT, window);
		MPI_Win_complete(window);
		MPI_Win_wait(window);
		CHECK(memory[0] == (step % 3 ? step : 0));
	}
}

static void short_broadcast(void)
{
	char text[16] = "unchanged text";

	if (rank == 0)
		memcpy(text, "new", 4);
	MPI_Bcast(text, rank ? sizeof text : 4, MPI_CHAR, 0, WORLD);
	CHECK(strcmp(text, "new") == 0 && strcmp(text + 4, "anged text") == 0);
}

static void *count_twice(void *unused)
{
	int one = 1, before = -1, sum = 0;

	MPI_Win_lock_all(0, window);
	MPI_Fetch_and_op(&one, &before, MPI_INT, right, 0, MPI_SUM, window);
	MPI_Fetch_and_op(&one, &before, MPI_INT, rank, 1, MPI_SUM, window);
	MPI_Win_unlock_all(window);
	MPI_Allreduce(&one, &sum, 1, MPI_INT, MPI_SUM, WORLD);
	CHECK(memory[0] == 1 && before == 0 && sum == size);
	return unused;
}

/* User-level threads have such stacks. The large guard keeps a frame from reaching other memory. */
static void small_stack(void)
{
	pthread_attr_t attributes;
	pthread_t thread;

	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, 64 << 10); /* fails where the minimum is larger */
	pthread_attr_setguardsize(&attributes, 1 << 20);
	CHECK(pthread_create(&thread, &attributes, count_twice, NULL) == 0);
	pthread_join(thread, NULL);
}

/* Rank 0 locks its own window again and again, until a writer has got between two of its locks. */
static void polled_lock(void)
{
	int flag = rank == size - 1;

	if (flag) {
		MPI_Recv(NULL, 0, MPI_INT, 0, 0, WORLD, MPI_STATUS_IGNORE);
		MPI_Win_lock(MPI_LOCK_EXCLUSIVE, 0, 0, window);
		MPI_Put(&flag, 1, MPI_INT, 0, 0, 1, MPI_INT, window);
		MPI_Win_unlock(0, window);
	}
	for (long step = 0; rank == 0 && !flag; step++) {
		MPI_Win_lock(MPI_LOCK_SHARED, 0, 0, window);
		if (step == 0)
			MPI_Send(NULL, 0, MPI_INT, size - 1, 0, WORLD);
		MPI_Get(&flag, 1, MPI_INT, 0, 0, 1, MPI_INT, window);
		MPI_Win_unlock(0, window);
	}
}

static void *get_and_flush(void *buffer)
{
	int *words = buffer;

	for (int step = 0; step < 120; step++) {
		words[WORDS - 1] = -1;
		pauses_after_unlock = step % 3 == 0;
		MPI_Get(words, WORDS, MPI_INT, right, 0, WORDS, MPI_INT, window);
		pauses_after_unlock = 0;
		MPI_Win_flush_all(window);
		CHECK(words[WORDS - 1] == 0);
	}
	return NULL;
}

static void concurrent_flushes(void)
{
	static int buffers[THREADS][WORDS];
	pthread_t threads[THREADS];

	MPI_Win_lock_all(0, window);
	for (int i = 0; i < THREADS; i++)
		CHECK(pthread_create(&threads[i], NULL, get_and_flush, buffers[i]) == 0);
	for (int i = 0; i < THREADS; i++)
		pthread_join(threads[i], NULL);
	MPI_Win_unlock_all(window);
}

static void run(const char *name)
{
	static const struct {
		const char *name;
		void (*run)(void);
	} patterns[] = {{"start-before-post", start_before_post},
			{"short-broadcast", short_broadcast},
			{"small-stack", small_stack},
			{"polled-lock", polled_lock},
			{"concurrent-flushes", concurrent_flushes}};

	for (size_t i = 0; i < sizeof patterns / sizeof *patterns; i++)
		if (strcmp(name, patterns[i].name) == 0) {
			patterns[i].run();
			return;
		}
	CHECK(!"a known name");
}

int main(int argc, char **argv)
{
	int has_threads = argc > 1 && strcmp(argv[1], "concurrent-flushes") == 0, provided;

	MPI_Init_thread(NULL, NULL, has_threads ? MPI_THREAD_MULTIPLE : MPI_THREAD_SERIALIZED, &provided);
	MPI_Comm_rank(WORLD, &rank);
	MPI_Comm_size(WORLD, &size);
	left = (rank + size - 1) % size;
	right = (rank + 1) % size;
	for (int i = 1; i < argc; i++) {
		memset(memory, 0, sizeof memory);
		MPI_Win_create(memory, sizeof memory, sizeof *memory, MPI_INFO_NULL, WORLD, &window);
		run(argv[i]);
		MPI_Win_free(&window);
	}
	puts("done");
	return MPI_Finalize();
}
