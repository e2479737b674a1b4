/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffers on a simulated GPU, for Open MPI 5. Its memory faults on every access, except through the accelerator framework, which
 * keeps the contents elsewhere. Each rank has its own host, and prints "done".
 */
#include <mpi.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define WORLD MPI_COMM_WORLD
#define BYTES (3 << 20)

static char *device, contents[BYTES], host[BYTES];

int sched_yield(void)
{
	return usleep(50);
}

#if OMPI_MAJOR_VERSION >= 5
#include <opal_config.h>

#include <opal/mca/accelerator/base/base.h>

static void *reachable(const void *address)
{
	uintptr_t offset = (uintptr_t)address - (uintptr_t)device;

	return offset < BYTES ? contents + offset : (void *)address;
}

static int check_address(const void *address, int *id, uint64_t *flags)
{
	*id = 0;
	*flags = 0;
	return reachable(address) != address;
}

static int copy(int to_id, int from_id, void *to, const void *from, size_t bytes, opal_accelerator_transfer_type_t type)
{
	memcpy(reachable(to), reachable(from), bytes);
	return 0;
}
#endif

static void fill(char *to, int bytes, int salt)
{
	for (int i = 0; i < bytes; i++)
		to[i] = (char)(i % 251 + salt);
}

static void expect(const char *got, int bytes, int salt)
{
	for (int i = 0; i < bytes; i++)
		if (got[i] != (char)(i % 251 + salt))
			abort();
}

static void transfer(int rank, int last, int bytes, MPI_Win window)
{
	fill(contents, bytes, rank);
	if (rank == 0) {
		MPI_Send(device, bytes, MPI_BYTE, last, 0, WORLD);
		MPI_Recv(device, bytes, MPI_BYTE, last, 0, WORLD, MPI_STATUS_IGNORE);
		expect(contents, bytes, 7);
	} else if (rank == last) {
		MPI_Recv(device, bytes, MPI_BYTE, 0, 0, WORLD, MPI_STATUS_IGNORE);
		expect(contents, bytes, 0);
		fill(host, bytes, 7);
		MPI_Send(host, bytes, MPI_BYTE, 0, 0, WORLD);
	}
	MPI_Bcast(rank ? host : device, bytes, MPI_BYTE, 0, WORLD);
	expect(rank ? host : contents, bytes, 7);
	fill(contents, bytes, 20 + rank);
	MPI_Win_fence(0, window);
	if (rank == 0)
		MPI_Put(device, bytes, MPI_BYTE, last, 0, bytes, MPI_BYTE, window);
	MPI_Win_fence(0, window);
	MPI_Get(device, bytes, MPI_BYTE, last, 0, bytes, MPI_BYTE, window);
	MPI_Win_fence(0, window);
	expect(contents, bytes, 20);
}

int main(void)
{
	int rank, size;
	MPI_Win window;

	device = mmap(NULL, BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	MPI_Init(NULL, NULL);
#if OMPI_MAJOR_VERSION >= 5
	opal_accelerator.check_addr = check_address;
	opal_accelerator.mem_copy = copy;
	strcpy(opal_accelerator_base_selected_component.base_version.mca_component_name, "simulated");
#endif
	MPI_Comm_rank(WORLD, &rank);
	MPI_Comm_size(WORLD, &size);
	MPI_Win_create(host, BYTES, 1, MPI_INFO_NULL, WORLD, &window);
	for (int bytes = 20; bytes < BYTES; bytes *= 50)
		transfer(rank, size - 1, bytes, window);
	MPI_Win_free(&window);
	MPI_Comm_set_errhandler(WORLD, MPI_ERRORS_RETURN);
	if (MPI_Win_create(rank ? device : host, BYTES, 1, MPI_INFO_NULL, WORLD, &window) == MPI_SUCCESS)
		abort();
#if OMPI_MAJOR_VERSION >= 5
	strcpy(opal_accelerator_base_selected_component.base_version.mca_component_name, "null");
#endif
	puts("done");
	return MPI_Finalize();
}
