/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The manifest of a directory: what its decoder refuses, and how paths resolve.
 */
#include "common/directory.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdlib.h>
#include <sys/stat.h>

#define A_FILE(name)                                   \
	{                                              \
		.path = (name), .mode = S_IFREG | 0644 \
	}
#define A_DIRECTORY(name)                              \
	{                                              \
		.path = (name), .mode = S_IFDIR | 0755 \
	}
#define A_LINK(name, to)                                               \
	{                                                              \
		.path = (name), .target = (to), .mode = S_IFLNK | 0777 \
	}
#define CHECK(...) \
	check((struct directory_entry[]){__VA_ARGS__}, SUITE_COUNT(((struct directory_entry[]){__VA_ARGS__})))

static const struct directory_part part = {.size_bytes = 2 * DIRECTORY_LARGE_BYTES};

static int check(const struct directory_entry *entries, uint32_t count)
{
	struct directory_manifest manifest;
	size_t size_bytes;
	uint8_t *bytes = weft__directory_encode(&part, 1, entries, count, &size_bytes);
	int rc = weft__directory_parse(bytes, size_bytes, &manifest);

	if (rc == 0)
		rc = weft__directory_check(&manifest);
	free(bytes);
	return rc;
}

static void paths_that_could_leave_the_tree_are_refused(void)
{
	static const char *const paths[] = {"", ".", "..", "/etc", "a/", "a//b", "a/.", "a/..", "a/../../b", "b/c"};

	CU_ASSERT_EQUAL(CHECK(A_FILE("..."), A_DIRECTORY("a"), A_FILE("a/..b"), A_FILE("a.b")), 0);
	for (size_t i = 0; i < SUITE_COUNT(paths); i++) {
		CU_ASSERT_EQUAL(CHECK(A_FILE(paths[i])), -WEFT_EPROTO);
		CU_ASSERT_EQUAL(CHECK(A_DIRECTORY("a"), A_FILE(paths[i])), -WEFT_EPROTO);
	}
	CU_ASSERT_EQUAL(CHECK(A_LINK("a", "/etc"), A_FILE("a/b")), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(CHECK(A_LINK("a", "/etc"), A_DIRECTORY("a"), A_FILE("a/b")), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(CHECK(A_DIRECTORY("a"), A_LINK("b", "/etc"), A_FILE("a/b")), -WEFT_EPROTO);
}

static void special_modes_and_files_outside_their_part_are_refused(void)
{
	const uint32_t end = (uint32_t)part.size_bytes;

	CU_ASSERT_EQUAL(CHECK({.path = "a", .mode = S_IFREG | S_ISUID}), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(CHECK({.path = "a", .mode = S_IFCHR}), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(CHECK({.path = "a", .mode = S_IFREG, .offset = end - 1, .size_bytes = 1}), 0);
	CU_ASSERT_EQUAL(CHECK({.path = "a", .mode = S_IFREG, .offset = end, .size_bytes = 1}), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(CHECK({.path = "a", .mode = S_IFREG, .offset = 1, .size_bytes = UINT64_MAX}), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(CHECK({.path = "a", .mode = S_IFREG, .size_bytes = end - 1}), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(CHECK({.path = "a", .mode = S_IFREG, .part = 1, .size_bytes = 1}), -WEFT_EPROTO);
}

static void links_are_followed_only_inside_the_tree(void)
{
	static const struct directory_entry entries[] = {A_LINK("absolute", "/lib"),   A_DIRECTORY("lib"),
							 A_LINK("lib/a.so", "a.so.1"), A_FILE("lib/a.so.1"),
							 A_LINK("lib/up", "../.."),    A_LINK("lib64", "lib"),
							 A_LINK("loop", "loop")};
	static const char *const found[] = {"lib/a.so.1", "lib64/a.so", "./lib64/..//lib/./a.so"};
	static const char *const missing[] = {"",     "absolute", "/lib",        "lib/up/lib",
					      "loop", "../lib",   "lib/a.so/..", "lib/b"};
	struct directory_manifest manifest;
	size_t size_bytes;
	uint8_t *bytes = weft__directory_encode(NULL, 0, entries, SUITE_COUNT(entries), &size_bytes);
	uint32_t index;

	CU_ASSERT_EQUAL(weft__directory_parse(bytes, size_bytes, &manifest), 0);
	CU_ASSERT_EQUAL(weft__directory_check(&manifest), 0);
	for (size_t i = 0; i < SUITE_COUNT(found); i++)
		CU_ASSERT(weft__directory_resolve(&manifest, found[i], &index) == 0 && index == 3);
	for (size_t i = 0; i < SUITE_COUNT(missing); i++)
		CU_ASSERT_EQUAL(weft__directory_resolve(&manifest, missing[i], &index), -WEFT_ENOENT);
	CU_ASSERT_EQUAL(weft__directory_parse(bytes, size_bytes - 1, &manifest), -WEFT_EPROTO);
	bytes[8]++;
	CU_ASSERT_EQUAL(weft__directory_parse(bytes, size_bytes, &manifest), -WEFT_EVERSION);
	free(bytes);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(paths_that_could_leave_the_tree_are_refused),
		SUITE_CASE(special_modes_and_files_outside_their_part_are_refused),
		SUITE_CASE(links_are_followed_only_inside_the_tree),
	};

	return suite_main("cache_directory", cases, SUITE_COUNT(cases), argc, argv);
}
