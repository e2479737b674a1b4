/* SPDX-License-Identifier: Apache-2.0 */
/*
 * MPI libraries do not say when more sends follow, and a packet for each small message costs a system call. So a burst is
 * recognised by its timing. Its first sends go out at once, which leaves a ping-pong or a halo exchange alone.
 *
 * Only MPI's sends are held that way, because a rank must call MPI_Finalize. Any other program may exit right after fi_inject.
 */
#include "provider.h"

#include <dlfcn.h>

#define IMMEDIATE_SENDS 2u
#define GAP_MAX_NS 20000u

bool wfi_is_mpi_library(const void *code)
{
	static const char *const prefixes[] = {"libmpi.so", "libmpich.so", "libopen-pal.so", "mca_btl_ofi.so",
					       "mca_mtl_ofi.so"};
	Dl_info info;

	if (!dladdr(code, &info) || !info.dli_fname)
		return false;
	for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++)
		if (strncmp(basename(info.dli_fname), prefixes[i], strlen(prefixes[i])) == 0)
			return true;
	return false;
}

bool wfi_burst_continues(struct wfi_burst *burst, uint64_t polls, uint64_t now_ns)
{
	if (polls != burst->polls || now_ns - burst->last_ns > GAP_MAX_NS)
		burst->count = 0;
	burst->polls = polls;
	burst->last_ns = now_ns;
	if (burst->count == IMMEDIATE_SENDS)
		return true;
	burst->count++;
	return false;
}
