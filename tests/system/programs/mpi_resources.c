/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Programs that finish in little memory on Open MPI's own transports. They check their results. Rank 0 prints the growth of the
 * peak memory in each, and the mean memory of a rank after an all-to-all, in KiB.
 */
#include <fcntl.h>
#include <mpi.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define WORLD MPI_COMM_WORLD
#define CHECK(condition) check(condition, __LINE__)
#define PARTICLES (1 << 20)

struct particle {
	double at[3];
	int id;
};

static int rank, size, is_late;
static struct particle particles[PARTICLES];
static MPI_Datatype particle_type;

/* Open MPI calls this while it waits. With more ranks than cores, a real yield would starve those that have work. */
int sched_yield(void)
{
	return usleep(size > 4 ? 1000 : 50);
}

/* weft calls this when it opens its node. */
int listen(int fd, int backlog)
{
	if (is_late)
		usleep(300000);
	return (int)syscall(SYS_listen, fd, backlog);
}

static void check(int holds, int line)
{
	if (holds)
		return;
	fprintf(stderr, "rank %d fails in line %d\n", rank, line);
	abort();
}

static long read_kib(const char *path, const char *field)
{
	FILE *file = fopen(path, "re");
	char line[256];
	long kib = 0;

	CHECK(file != NULL);
	while (fgets(line, sizeof line, file))
		if (!strncmp(line, field, strlen(field)))
			kib = strtol(line + strlen(field), NULL, 10);
	fclose(file);
	CHECK(kib > 0);
	return kib;
}

static long peak_kib(void)
{
	return read_kib("/proc/self/status", "VmHWM:");
}

static void report(const char *name, long value, MPI_Op op)
{
	MPI_Allreduce(MPI_IN_PLACE, &value, 1, MPI_LONG, op, WORLD);
	if (rank == 0)
		dprintf(STDOUT_FILENO, "%s %ld\n", name, value);
}

static void await_file(const char *name)
{
	while (access(name, F_OK) != 0)
		usleep(10000);
}

static void all_to_all(void)
{
	for (int bytes = 8; bytes <= 32768; bytes *= 8)
		MPI_Alltoall(particles, bytes, MPI_BYTE, particles + PARTICLES / 2, bytes, MPI_BYTE, WORLD);
	MPI_Barrier(WORLD);
	report("peak", peak_kib(), MPI_MAX);
	/* Without files, whose share depends on what else runs. */
	report("proportional",
	       (read_kib("/proc/self/smaps_rollup", "Pss:") - read_kib("/proc/self/smaps_rollup", "Pss_File:")) / size,
	       MPI_SUM);
}

/* Rank 0 takes the rows of one rank after another. */
static void write_rows(int senders, int rows)
{
	static int row[8192];

	for (row[0] = 0; rank && row[0] < rows; row[0]++)
		MPI_Send(row, 8192, MPI_INT, 0, 0, WORLD);
	for (int i = 0; rank == 0 && i < senders * rows; i++) {
		MPI_Recv(row, 8192, MPI_INT, 1 + i / rows, 0, WORLD, MPI_STATUS_IGNORE);
		CHECK(row[0] == i % rows);
	}
}

static void fill_particles(int factor)
{
	for (int i = 0; i < PARTICLES; i++)
		particles[i] = (struct particle){{factor * i / 3.0, factor * i / 7.0, factor * i / 9.0}, factor * i};
}

static void check_particles(int factor)
{
	for (int i = 0; i < PARTICLES; i++)
		CHECK(particles[i].at[0] == factor * i / 3.0 && particles[i].at[1] == factor * i / 7.0 &&
		      particles[i].at[2] == factor * i / 9.0 && particles[i].id == factor * i);
}

/* Segments and messages end within the structures, and within their doubles. */
static void broadcast(void)
{
	fill_particles(rank + 1);
	MPI_Bcast(particles, PARTICLES, particle_type, 0, WORLD);
	check_particles(1);
}

static void put_and_get(void)
{
	MPI_Win window;

	fill_particles(rank + 1);
	MPI_Win_create(particles, sizeof particles, 1, MPI_INFO_NULL, WORLD, &window);
	MPI_Win_fence(0, window);
	if (rank == 0)
		MPI_Put(particles, PARTICLES, particle_type, size - 1, 0, PARTICLES, particle_type, window);
	MPI_Win_fence(0, window);
	if (rank == 1)
		MPI_Get(particles, PARTICLES, particle_type, size - 1, 0, PARTICLES, particle_type, window);
	MPI_Win_fence(0, window);
	check_particles(rank == 1 || rank == size - 1 ? 1 : rank + 1);
	MPI_Win_free(&window);
}

/* The others count in rank 0's dynamic window, under its lock and atomically, while all its threads are stopped. */
static void count_in_stopped_rank(void)
{
	static long counts[2];
	long shown[2] = {getpid(), (long)counts}, value;
	MPI_Comm others;
	MPI_Win window;

	MPI_Comm_split(WORLD, rank > 0, 0, &others);
	MPI_Win_create_dynamic(MPI_INFO_NULL, WORLD, &window);
	MPI_Win_attach(window, counts, sizeof counts);
	MPI_Bcast(shown, 2, MPI_LONG, 0, WORLD);
	MPI_Barrier(others);
	if (rank == 1)
		kill((pid_t)shown[0], SIGSTOP);
	for (int i = 0; rank && i < 1000; i++) {
		MPI_Win_lock(MPI_LOCK_EXCLUSIVE, 0, 0, window);
		MPI_Get(&value, 1, MPI_LONG, 0, shown[1], 1, MPI_LONG, window);
		MPI_Win_flush(0, window);
		value++;
		MPI_Put(&value, 1, MPI_LONG, 0, shown[1], 1, MPI_LONG, window);
		MPI_Win_unlock(0, window);
		MPI_Win_lock_all(0, window);
		MPI_Fetch_and_op(&(long){1}, &value, MPI_LONG, 0, shown[1] + (long)sizeof value, MPI_SUM, window);
		MPI_Win_unlock_all(window);
	}
	MPI_Barrier(others);
	if (rank == 1)
		kill((pid_t)shown[0], SIGCONT);
	MPI_Win_free(&window);
	CHECK(rank || (counts[0] == 1000L * (size - 1) && counts[1] == counts[0]));
}

static void print_sums(void)
{
	double values[100];

	for (int i = 0; i < 100; i++)
		values[i] = 1 / (0.3 + i + 7 * rank);
	MPI_Allreduce(MPI_IN_PLACE, values, 100, MPI_DOUBLE, MPI_SUM, WORLD);
	for (int i = 0; rank == 0 && i < 100; i++)
		dprintf(STDOUT_FILENO, "sum%d %a\n", i, values[i]);
}

/* The client dies, with or without having disconnected. */
static void meet(const char *servers_port)
{
	char port[MPI_MAX_PORT_NAME];
	MPI_Comm other;

	is_late = !servers_port;
	if (servers_port) {
		MPI_Comm_connect(servers_port, MPI_INFO_NULL, 0, WORLD, &other);
	} else {
		MPI_Open_port(MPI_INFO_NULL, port);
		dprintf(STDOUT_FILENO, "port %s\n", port);
		MPI_Comm_accept(port, MPI_INFO_NULL, 0, WORLD, &other);
	}
	MPI_Barrier(other);
	if (getenv("DISCONNECT"))
		MPI_Comm_disconnect(&other);
	if (servers_port) {
		await_file("met");
		raise(SIGKILL);
	}
	close(creat("met", 0600));
	await_file("go");
}

int main(int argc, char **argv)
{
	int provided;

	if (getenv("TOOL"))
		MPI_T_init_thread(MPI_THREAD_SINGLE, &provided);
	MPI_Init(&argc, &argv);
	MPI_Comm_rank(WORLD, &rank);
	MPI_Comm_size(WORLD, &size);
	MPI_Type_create_struct(2, (int[]){3, 1}, (MPI_Aint[]){0, 24}, (MPI_Datatype[]){MPI_DOUBLE, MPI_INT},
			       &particle_type);
	MPI_Type_commit(&particle_type);
	for (int i = 1; i < argc; i++) {
		long before = peak_kib();

		if (!strcmp(argv[i], "all-to-all"))
			all_to_all();
		else if (!strcmp(argv[i], "writer"))
			write_rows(size - 1, 1000);
		else if (!strcmp(argv[i], "broadcast"))
			broadcast();
		else if (!strcmp(argv[i], "put-and-get"))
			put_and_get();
		else if (!strcmp(argv[i], "stopped"))
			count_in_stopped_rank();
		else if (!strcmp(argv[i], "sums"))
			print_sums();
		else
			meet(getenv("PORT"));
		report(argv[i], peak_kib() - before, MPI_MAX);
	}
	if (getenv("TOOL"))
		MPI_T_finalize();
	return MPI_Finalize();
}
