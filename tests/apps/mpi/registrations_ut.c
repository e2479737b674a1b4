/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a buffer is registered again. The kernel's reports are real; the test stands in for the NIC, and the guest has a real one.
 */
#include "common/registrations.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#define MIB ((size_t)1 << 20)

static struct wmpi_registrations cache;
static int open_regions;

int weft_region_open(struct weft_node *node, const void *data, size_t len_bytes, unsigned int flags,
		     struct weft_region **out)
{
	(void)node, (void)len_bytes, (void)flags;
	open_regions++;
	*out = (struct weft_region *)data;
	return 0;
}

int weft_region_close(struct weft_region **region)
{
	open_regions -= *region != NULL;
	*region = NULL;
	return 0;
}

static char *map(void *at, size_t len_bytes, int flags)
{
	char *memory = mmap(at, len_bytes, PROT_READ | PROT_WRITE, flags | MAP_ANONYMOUS | (at ? MAP_FIXED : 0), -1, 0);

	CU_ASSERT_FATAL(memory != MAP_FAILED);
	return memory;
}

/* Returns whether the buffer had to be registered. */
static bool use(const void *data, size_t len_bytes)
{
	uint64_t before = cache.made;
	struct wmpi_registration *entry = wmpi_register(&cache, data, len_bytes, WEFT_REGION_SEND);

	CU_ASSERT_PTR_NOT_NULL(entry);
	wmpi_unregister(&cache, &entry);
	return cache.made > before;
}

static char *start(void)
{
	char *memory = map(NULL, 4 * MIB, MAP_PRIVATE);
	struct wmpi_watch watch = {.begin = (uintptr_t)memory, .end = (uintptr_t)memory + 1};
	bool is_watched = wmpi_watch_begin(&watch);

	wmpi_watch_end(&watch);
	if (!is_watched)
		puts("skipped: this kernel has no userfaultfd with write protection");
	wmpi_registrations_init(&cache, (struct weft_node *)&cache);
	cache.most_bytes = 64 * MIB;
	open_regions = 0;
	return is_watched ? memory : NULL;
}

static void a_buffer_and_its_parts_are_registered_once(void)
{
	char *memory = start();

	if (!memory)
		return;
	CU_ASSERT_TRUE(use(memory, 2 * MIB));
	CU_ASSERT_FALSE(use(memory, 2 * MIB));
	CU_ASSERT_FALSE(use(memory + 100, MIB));
	CU_ASSERT_TRUE(use(memory + MIB, 2 * MIB));
	CU_ASSERT_FALSE(use(memory, 2 * MIB));
	CU_ASSERT_EQUAL(open_regions, 1);
	wmpi_registrations_free(&cache);
}

static void other_pages_at_the_same_address_are_registered_again(void)
{
	char *memory = start(), *elsewhere = map(NULL, 8 * MIB, MAP_PRIVATE);

	if (!memory)
		return;
	CU_ASSERT_TRUE(use(memory, MIB));
	CU_ASSERT_EQUAL(madvise(memory, (size_t)getpagesize(), MADV_DONTNEED), 0);
	CU_ASSERT_TRUE(use(memory, MIB));
	CU_ASSERT_PTR_EQUAL(mremap(memory, 4 * MIB, 8 * MIB, MREMAP_MAYMOVE | MREMAP_FIXED, elsewhere), elsewhere);
	CU_ASSERT_TRUE(use(map(memory, MIB, MAP_PRIVATE), MIB));
	CU_ASSERT_TRUE(use(map(memory, MIB, MAP_PRIVATE), MIB));
	CU_ASSERT_FALSE(use(memory, MIB));
	CU_ASSERT_EQUAL(open_regions, 1);
	wmpi_registrations_free(&cache);
}

static void an_entry_stays_open_for_its_user_when_another_part_is_freed(void)
{
	struct wmpi_registration *entry;
	char *memory = start();

	if (!memory)
		return;
	use(memory, 2 * MIB);
	entry = wmpi_register(&cache, memory + MIB, MIB, WEFT_REGION_SEND);
	CU_ASSERT_TRUE(use(map(memory, MIB, MAP_PRIVATE), MIB));
	CU_ASSERT_EQUAL(open_regions, 2);
	wmpi_unregister(&cache, &entry);
	CU_ASSERT_FALSE(use(memory, MIB));
	CU_ASSERT_EQUAL(open_regions, 1);
	wmpi_registrations_free(&cache);
}

static void shared_memory_and_what_exceeds_the_limit_are_not_kept(void)
{
	char *memory = start(), *shared = map(NULL, MIB, MAP_SHARED);

	if (!memory)
		return;
	CU_ASSERT_TRUE(use(shared, MIB) && use(shared, MIB));
	CU_ASSERT_EQUAL(open_regions, 0);
	cache.most_bytes = 2 * MIB;
	CU_ASSERT_TRUE(use(memory, MIB) && use(memory + MIB, MIB) && !use(memory, MIB) && use(memory + 2 * MIB, MIB));
	CU_ASSERT_FALSE(use(memory, MIB));
	CU_ASSERT_EQUAL(open_regions, 2);
	wmpi_registrations_free(&cache);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_buffer_and_its_parts_are_registered_once),
		SUITE_CASE(other_pages_at_the_same_address_are_registered_again),
		SUITE_CASE(an_entry_stays_open_for_its_user_when_another_part_is_freed),
		SUITE_CASE(shared_memory_and_what_exceeds_the_limit_are_not_kept),
	};

	return suite_main("MPI registrations", cases, SUITE_COUNT(cases), argc, argv);
}
