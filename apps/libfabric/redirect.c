/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rewrites entries of a loaded library's global offset table.
 */
#include "redirect.h"

#include <dlfcn.h>
#include <link.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* NOLINTBEGIN(performance-no-int-to-ptr): ELF stores addresses as integers */
static uintptr_t dynamic_entry(const struct link_map *map, Elf64_Sxword tag)
{
	for (const Elf64_Dyn *at = map->l_ld; at->d_tag != DT_NULL; at++)
		if (at->d_tag == tag)
			return at->d_un.d_val;
	return 0;
}

/* Replaces the function wherever this table of relocations has it: in the global offset table, and in the library's own pointers. */
static bool relocate(const struct link_map *map, Elf64_Sxword table_tag, Elf64_Sxword size_tag, const char *name,
		     void *replacement)
{
	const Elf64_Rela *relocations = (void *)dynamic_entry(map, table_tag);
	const Elf64_Sym *symbols = (void *)dynamic_entry(map, DT_SYMTAB);
	const char *names = (void *)dynamic_entry(map, DT_STRTAB);
	size_t count = relocations && symbols && names ? dynamic_entry(map, size_tag) / sizeof *relocations : 0;
	bool found = false;

	for (size_t i = 0; i < count; i++) {
		uintptr_t slot = map->l_addr + relocations[i].r_offset;

		if (strcmp(names + symbols[ELF64_R_SYM(relocations[i].r_info)].st_name, name) != 0)
			continue;
		if (mprotect((void *)(slot - slot % (uintptr_t)getpagesize()), 1, PROT_READ | PROT_WRITE) < 0)
			return false;
		*(uintptr_t *)slot = (uintptr_t)replacement;
		found = true;
	}
	return found;
}
/* NOLINTEND(performance-no-int-to-ptr) */

bool wfi_redirect(void *library, const char *file, const char *name, void *replacement)
{
	struct link_map *map;
	bool is_called;

	if (dlinfo(library, RTLD_DI_LINKMAP, &map) != 0 || !strstr(map->l_name, file))
		return false;
	is_called = relocate(map, DT_JMPREL, DT_PLTRELSZ, name, replacement);
	return relocate(map, DT_RELA, DT_RELASZ, name, replacement) || is_called;
}

void wfi_redirect_mpi(const char *name, bool (*find)(void *library), void *replacement)
{
	bool is_profiled = dlsym(RTLD_DEFAULT, name + 1) != dlsym(RTLD_DEFAULT, name), found = false;
	struct link_map *map = NULL;

	dlinfo(dlopen(NULL, RTLD_LAZY), RTLD_DI_LINKMAP, &map);
	for (; map; map = map->l_next) {
		void *library = dlopen(*map->l_name ? map->l_name : NULL, RTLD_LAZY | RTLD_NOLOAD);

		if (!library)
			continue;
		found = found || find(library);
		if (found)
			wfi_redirect(library, "", name, replacement);
		if (found && !is_profiled)
			wfi_redirect(library, "", name + 1, replacement);
		dlclose(library);
	}
}
