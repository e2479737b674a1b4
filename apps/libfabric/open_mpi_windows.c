/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Before 4.1.5, Open MPI's osc/rdma spreads a window's table of ranks over the hosts by one formula and reads it by another, so
 * it can access the wrong rank's memory. No setting avoids that. The formulas agree for some numbers of hosts, so this file
 * intercepts the call with which osc/rdma groups ranks by host, and makes enough ranks count as hosts of their own.
 *
 * A rank that is alone on its host leaves its own displacement unit uninitialised, so this file sets that too.
 */
#include "provider.h"

#include <dlfcn.h>
#include <limits.h>
#include <link.h>
#include <stdio.h>
#include <sys/mman.h>

#define SPLIT_TYPE "ompi_comm_split_type"
#define OMPI_ERROR (-1)

/* The layouts of ompi_osc_base_component_t and opal_class_t in Open MPI 4.1. */
struct osc_component {
	char names[148];
	int major, minor;
	char rest[108];
	void *init, *query;
	int (*select)(void *window, void **base, size_t size, int unit, void *comm, void *info, int flavor, int *model);
};

struct opal_class {
	void *name, *parent;
	void (*construct)(void *object);
	void *destruct;
	int initialized, depth;
	void *constructors, *destructors;
	size_t size_bytes;
};

static struct osc_component original;
static struct opal_class *peer_class;
static _Thread_local int displacement_unit; /* of the window that this thread is creating */

/* Looked up at run time, because the provider links to no MPI. Open MPI's handles are pointers. */
static struct {
	int (*split_type)(void *comm, int type, int key, void *info, void **out);
	int (*split)(void *comm, int color, int key, void **out);
	int (*release)(void **comm);
	int (*rank)(void *comm, int *out);
	int (*size)(void *comm, int *out);
	int (*allreduce)(const void *in, void *out, int count, void *type, void *op, void *comm);
	int (*scan)(const void *in, void *out, int count, void *type, void *op, void *comm);
	void *integer, *sum;
} mpi;

/* Whether rank * hosts / ranks equals rank / ceil(ranks / hosts) for every rank. */
static bool formulas_agree(int ranks, int hosts)
{
	return ranks % hosts == 0 || ranks % hosts == hosts - 1;
}

static int split_by_host(void *comm, int type, int key, void *info, void **out)
{
	int rc = mpi.split_type(comm, type, key, info, out);
	int ranks, local_rank, followers, position, extra = 0;
	void *host;

	if (rc)
		return rc;
	host = *out;
	if (mpi.size(comm, &ranks) || mpi.rank(host, &local_rank) ||
	    mpi.allreduce(&(int){local_rank > 0}, &followers, 1, mpi.integer, mpi.sum, comm))
		return OMPI_ERROR;
	while (!formulas_agree(ranks, ranks - followers + extra))
		extra++;
	if (!extra)
		return 0;
	/* Only single ranks split off: two larger groups on a host would give their shared memory the same name. */
	if (mpi.scan(&(int){local_rank > 0}, &position, 1, mpi.integer, mpi.sum, comm) ||
	    mpi.split(host, position > followers - extra ? local_rank : 0, key, out) || mpi.release(&host))
		return OMPI_ERROR;
	return 0;
}

static int create_window(void *window, void **base, size_t size, int unit, void *comm, void *info, int flavor,
			 int *model)
{
	displacement_unit = unit;
	return original.select(window, base, size, unit, comm, info, flavor, model);
}

/* The unit is the last member, padded to eight bytes. osc/rdma overwrites it for every other peer. */
static void construct_peer(void *peer)
{
	memcpy((char *)peer + peer_class->size_bytes - 8, &displacement_unit, sizeof displacement_unit);
}

static void fix_displacement_unit(void *component)
{
	struct osc_component *osc = dlsym(component, "mca_osc_rdma_component");

	peer_class = dlsym(component, "ompi_osc_rdma_peer_extended_t_class");
	if (!osc || !peer_class || peer_class->construct || osc->major != 4 || osc->minor != 1)
		return;
	original = *osc;
	osc->select = create_window;
	peer_class->construct = construct_peer;
}

static bool find_mpi(void *component)
{
	return (mpi.split_type = dlsym(component, SPLIT_TYPE)) && (mpi.split = dlsym(component, "PMPI_Comm_split")) &&
	       (mpi.release = dlsym(component, "PMPI_Comm_free")) && (mpi.rank = dlsym(component, "PMPI_Comm_rank")) &&
	       (mpi.size = dlsym(component, "PMPI_Comm_size")) &&
	       (mpi.allreduce = dlsym(component, "PMPI_Allreduce")) && (mpi.scan = dlsym(component, "PMPI_Scan")) &&
	       /* The program may have its own copies of the variables, which are then the live ones. */
	       (mpi.integer = dlsym(RTLD_DEFAULT, "ompi_mpi_int") ?: dlsym(component, "ompi_mpi_int")) &&
	       (mpi.sum = dlsym(RTLD_DEFAULT, "ompi_mpi_op_sum") ?: dlsym(component, "ompi_mpi_op_sum"));
}

/* NOLINTBEGIN(performance-no-int-to-ptr): ELF stores addresses as integers */
static uintptr_t dynamic_entry(const struct link_map *map, Elf64_Sxword tag)
{
	for (const Elf64_Dyn *at = map->l_ld; at->d_tag != DT_NULL; at++)
		if (at->d_tag == tag)
			return at->d_un.d_val;
	return 0;
}

/* Replaces the function in the component's global offset table, if this table of relocations has it. */
static bool redirect(const struct link_map *map, Elf64_Sxword table_tag, Elf64_Sxword size_tag)
{
	const Elf64_Rela *relocations = (void *)dynamic_entry(map, table_tag);
	const Elf64_Sym *symbols = (void *)dynamic_entry(map, DT_SYMTAB);
	const char *names = (void *)dynamic_entry(map, DT_STRTAB);
	size_t count = relocations && symbols && names ? dynamic_entry(map, size_tag) / sizeof *relocations : 0;

	for (size_t i = 0; i < count; i++) {
		uintptr_t slot = map->l_addr + relocations[i].r_offset;

		if (strcmp(names + symbols[ELF64_R_SYM(relocations[i].r_info)].st_name, SPLIT_TYPE) != 0)
			continue;
		if (mprotect((void *)(slot - slot % (uintptr_t)getpagesize()), 1, PROT_READ | PROT_WRITE) < 0)
			return false;
		*(uintptr_t *)slot = (uintptr_t)split_by_host;
		return true;
	}
	return false;
}
/* NOLINTEND(performance-no-int-to-ptr) */

/* Open MPI loads osc/rdma later, and then gets this copy, which is never closed. */
static void *load_component(const char *btl_path)
{
	char path[PATH_MAX];

	snprintf(path, sizeof path, "%.*s/mca_osc_rdma.so", (int)(strrchr(btl_path, '/') - btl_path), btl_path);
	return dlopen(path, RTLD_LAZY);
}

void wfi_ompi_fix_windows(const char *btl_path)
{
	const char *osc = getenv("OMPI_MCA_osc");
	void *component = btl_path ? load_component(btl_path) : NULL;
	struct link_map *map;
	bool is_fixed = component && find_mpi(component) && dlinfo(component, RTLD_DI_LINKMAP, &map) == 0 &&
			(redirect(map, DT_JMPREL, DT_PLTRELSZ) || redirect(map, DT_RELA, DT_RELASZ));

	if (component)
		fix_displacement_unit(component);
	if (!is_fixed && osc && strstr(osc, "rdma"))
		WFI_WARN("cannot apply the workaround for osc/rdma: with Open MPI before 4.1.5, "
			 "a window on three or more hosts needs the same number of ranks on each");
}
