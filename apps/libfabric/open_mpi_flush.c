/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The flush of btl/ofi waits until one counter for the whole process is 0. Other threads can keep it above 0 for ever, and in version
 * 4.1 they count an operation only after posting it, so the flush can also end early. If a BTL has no flush, osc/rdma counts the
 * operations of each epoch itself.
 */
#include "open_mpi.h"

#include <string.h>

/* Where btl_flush can be in mca_btl_base_module_t, depending on the support for GPUs. Its neighbours point to no code. */
#define FLUSH_FIRST_WORD 37
#define FLUSH_LAST_WORD 40

static size_t size_of_class(void *library, const char *name)
{
	const struct wfi_opal_class *class = wfi_ompi_variable(library, name);

	return class ? class->size_bytes : 0;
}

/* Each member of an opal_list_t follows a base class, whose size depends on Open MPI's build options. */
static void **member_after(char *object, size_t base_bytes)
{
	return (void **)(object + base_bytes);
}

static bool clear_flush(void **module, const void *component)
{
	Dl_info library, found;
	void **flush = NULL;

	if (module[0] != component || !dladdr(component, &library)) /* a module begins with its component */
		return false;
	for (size_t i = FLUSH_FIRST_WORD; i <= FLUSH_LAST_WORD; i++) {
		if (!dladdr(module[i], &found) || found.dli_fbase != library.dli_fbase)
			continue;
		if (flush)
			return false;
		flush = &module[i];
	}
	if (flush)
		*flush = NULL;
	return flush;
}

bool wfi_ompi_fix_flush(void *library)
{
	const bool *has_threads = wfi_ompi_variable(library, "ompi_mpi_thread_multiple");
	char *list = wfi_ompi_variable(library, "mca_btl_base_modules_initialized"), *sentinel;
	size_t object_bytes = size_of_class(library, "opal_object_t_class");
	size_t item_bytes = size_of_class(library, "opal_list_item_t_class");

	if (has_threads && !*has_threads)
		return true;
	if (!list || !object_bytes || !item_bytes)
		return false;
	sentinel = list + object_bytes;
	for (char *item = *member_after(sentinel, object_bytes); item && item != sentinel;
	     item = *member_after(item, object_bytes)) {
		void **selected = member_after(item, item_bytes); /* a component, and then its module */
		const struct wfi_mca_component *component = selected[0];

		if (strcmp(component->name, "ofi") == 0 && !clear_flush(selected[1], component))
			return false;
	}
	return true;
}
