/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Readers of a view, beside a writer that runs, stands still or is dead.
 */
#include "commands.h"
#include "fault.h"
#include "fork.h"
#include "state/state_private.h"
#include "suite.h"
#include "view/heap.h"
#include "view/view.h"

#include <CUnit/CUnit.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define WRITER_FD 100
/* A sanitizer's instructions are many, and a step takes microseconds: there only the writer's death is seen. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define STEP PTRACE_CONT
#else
#define STEP PTRACE_SINGLESTEP
#endif

static struct view *view_of(const struct subject *s)
{
	struct view *view = NULL;

	CU_ASSERT_FATAL(!weft__view_open(weft__state_view_fd(s->state), &view));
	return view;
}

static void put(struct subject *s, char *path, size_t len_bytes)
{
	WEFT_ASSERT(!submit(s, CHANGE(OPERATION(PUT, .path = path, .value = filled(len_bytes, 7)))));
}

/* Revision r has "a", and one of two other keys, both filled with r. */
static char *const others[] = {"ab", "b"};

static void write_next(struct subject *s, size_t len_bytes, bool dry_run)
{
	uint64_t revision = weft__state_revision(s->state) + 1;
	ProtobufCBinaryData value = filled(len_bytes, (int)revision + dry_run);

	WEFT_ASSERT(!submit(s, TRANSACTION(THEN(OPERATION(PUT, .path = "a", .value = value),
						DELETE(others[(revision + 1) % 2]),
						OPERATION(PUT, .path = others[revision % 2], .value = value)),
					   .dry_run = dry_run)));
}

static bool has(struct view_read *read, const char *path)
{
	struct view_item item;

	return weft__view_find(read, key_of(path), &item) && item.revision == read->revision && item.len_bytes &&
	       ((const uint8_t *)item.value)[item.len_bytes - 1] == (uint8_t)read->revision;
}

/* What the read ends with, or 1 if it ends well and is not true. */
static int read_next(struct view *view, uint64_t *revision)
{
	struct view_read read;
	struct view_item item;
	bool whole;
	int rc;

	weft__view_begin(view, &read);
	whole = read.revision >= *revision && has(&read, "a") && has(&read, others[read.revision % 2]) &&
		!weft__view_find(&read, key_of(others[(read.revision + 1) % 2]), &item);
	*revision = read.revision;
	rc = weft__view_end(&read);
	return rc ? rc : !whole;
}

static struct subject forgetful(void)
{
	struct subject s = subject_open(true);

	WEFT_ASSERT(!submit(&s, LIMITS(.history_bytes = 1)));
	write_next(&s, 2, false);
	return s;
}

static void be_traced_writer(void)
{
	struct subject s = forgetful();

	write_next(&s, 2, false);
	WEFT_ASSERT(dup2(weft__state_view_fd(s.state), WRITER_FD) >= 0 && !ptrace(PTRACE_TRACEME, 0, NULL, NULL));
	raise(SIGSTOP);
	write_next(&s, 2, false);
	_exit(0);
}

static void a_writer_may_stop_at_any_instruction_of_a_transaction(void)
{
	pid_t writer = fork_alone();
	struct view *view = NULL;
	uint64_t revision = 0;
	int status, fd, wrong = 0;
	char path[64];

	if (!writer)
		be_traced_writer();
	CU_ASSERT_FATAL(waitpid(writer, &status, 0) == writer && WIFSTOPPED(status));
	snprintf(path, sizeof path, "/proc/%d/fd/%d", writer, WRITER_FD);
	fd = open(path, O_RDONLY);
	WEFT_ASSERT(!weft__view_open(fd, &view));
	close(fd);
	while (WIFSTOPPED(status)) {
		WEFT_ASSERT(!ptrace(STEP, writer, NULL, NULL) && waitpid(writer, &status, 0) == writer);
		wrong += read_next(view, &revision) != 0;
	}
	CU_ASSERT(!wrong && revision == 3);
	weft__view_close(&view);
}

static void *read_until_closed(void *view)
{
	uint64_t revision = 0;
	int rc;

	do
		rc = read_next(view, &revision);
	while (rc == -WEFT_EAGAIN || (!rc && weft__view_valid_until_ns(view)));
	return rc ? NULL : view;
}

static void a_reader_sees_whole_revisions_while_memory_is_reused(void)
{
	struct subject s = forgetful();
	struct view *view = view_of(&s);
	pthread_t reader;
	void *pleased;

	weft__state_vouch(s.state, 1);
	CU_ASSERT_FATAL(!pthread_create(&reader, NULL, read_until_closed, view));
	for (size_t i = 0; i < 8000; i++)
		write_next(&s, 2 + i * 997 % 4000, i % 5 == 0);
	subject_close(&s);
	pthread_join(reader, &pleased);
	CU_ASSERT(pleased != NULL);
	weft__view_close(&view);
}

static void a_read_keeps_its_revision_until_that_is_compacted_or_memory_is_reused(void)
{
	struct subject s = subject_open(true);
	struct view *view = view_of(&s);
	struct view_read read;

	write_next(&s, 2, false);
	weft__view_begin(view, &read);
	write_next(&s, 2, false);
	CU_ASSERT(has(&read, "a") && has(&read, others[1]) && !weft__view_end(&read));
	CU_ASSERT(!apply(&s, COMMAND(COMPACT, .compact = 2)) && weft__view_end(&read) == -WEFT_EAGAIN);
	weft__view_begin(view, &read);
	for (int i = 0; i < 4; i++) {
		CU_ASSERT(!weft__view_end(&read));
		write_next(&s, HEAP_QUARANTINE_BYTES / 8, true);
	}
	CU_ASSERT(weft__view_end(&read) == -WEFT_EAGAIN);
	weft__view_close(&view);
	subject_close(&s);
}

static void it_grows_under_its_readers_and_outlives_its_writer(void)
{
	unsigned long kept = fault_count_kept();
	struct subject s = subject_open(true);
	struct view *view = view_of(&s);
	struct view_item item;
	uint64_t revision;
	char value[2];

	for (int i = 0; i < 17; i++)
		put(&s, "big", STORE_VALUE_MAX_BYTES);
	put(&s, "small", sizeof value);
	weft__state_vouch(s.state, 99);
	CU_ASSERT(weft__view_valid_until_ns(view) == 99);
	subject_close(&s);
	CU_ASSERT(!weft__view_valid_until_ns(view));
	CU_ASSERT(!weft__view_get(view, key_of("small"), value, sizeof value, &item, &revision) && value[1] == 7);
	CU_ASSERT(weft__view_get(view, key_of("big"), value, sizeof value, &item, &revision) == -WEFT_ETRUNCATED);
	CU_ASSERT(item.len_bytes == STORE_VALUE_MAX_BYTES && item.revision == 17 && revision == 18);
	weft__view_close(&view);
	CU_ASSERT(fault_keeps_only(kept));
}

static char *path_of(unsigned int number)
{
	static char path[16];

	snprintf(path, sizeof path, "k%u", number);
	return path;
}

/* 0: it is not found. */
static size_t length_of(struct view *view, unsigned int number)
{
	struct view_item item = {0};
	struct view_read read;

	weft__view_begin(view, &read);
	weft__view_find(&read, key_of(path_of(number)), &item);
	CU_ASSERT(!weft__view_end(&read));
	return item.len_bytes;
}

static void nine_keys_in_ten_are_found_without_the_trie(void)
{
	struct subject s = subject_open(true);
	struct view *view = view_of(&s);
	unsigned int keys = 3000, found = 0;
	uint64_t root;

	for (unsigned int i = 0; i < keys; i++)
		put(&s, path_of(i), 2 + i % 50);
	root = atomic_exchange_explicit(s.state->store.trie.root, 0, memory_order_relaxed);
	for (unsigned int i = 0; i < keys; i++)
		found += length_of(view, i) == 2 + i % 50;
	CU_ASSERT(found >= keys / 10 * 9);
	atomic_store_explicit(s.state->store.trie.root, root, memory_order_relaxed);
	weft__view_close(&view);
	subject_close(&s);
}

static void keys_that_crowd_one_bucket_are_found_as_they_change_and_go(void)
{
	unsigned int numbers[3 * BUCKET_ENTRIES], count = 0;
	struct subject s = forgetful();
	struct view *view = view_of(&s);

	for (unsigned int i = 0; count < SUITE_COUNT(numbers); i++)
		if (!bucket_of(key_hash(key_of(path_of(i))), 4))
			numbers[count++] = i;
	for (unsigned int round = 0; round < 6; round++) {
		for (unsigned int i = 0; i < count; i++)
			if ((i + round) % 3)
				put(&s, path_of(numbers[i]), 2 + i + round);
			else
				WEFT_ASSERT(!submit(&s, CHANGE(DELETE(path_of(numbers[i])))));
		for (unsigned int i = 0; i < count; i++)
			CU_ASSERT(length_of(view, numbers[i]) == ((i + round) % 3 ? 2 + i + round : 0));
	}
	weft__view_close(&view);
	subject_close(&s);
}

static void who_has_its_descriptor_cannot_harm_it(void)
{
	struct subject s = subject_open(true);
	int fd = weft__state_view_fd(s.state);
	struct stat file;
	char path[32];

	CU_ASSERT(fallocate(fd, 0, 1 << 30, 1) < 0 && ftruncate(fd, 1 << 30) < 0);
	CU_ASSERT(!fstat(fd, &file) && !(file.st_mode & 0222));
	/* The member's own user gets further, up to the seals. */
	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	CU_ASSERT(!fchmod(fd, 0600));
	fd = open(path, O_RDWR);
	CU_ASSERT(mmap(NULL, 4096, PROT_WRITE, MAP_SHARED, fd, 0) == MAP_FAILED);
	CU_ASSERT(pwrite(fd, "x", 1, 0) < 0 && ftruncate(fd, 0) < 0 && fcntl(fd, F_ADD_SEALS, F_SEAL_GROW) < 0);
	CU_ASSERT(fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, 4096) < 0);
	CU_ASSERT(!close(fd));
	subject_close(&s);
}

static void a_file_that_can_shrink_or_has_another_layout_is_refused(void)
{
	struct view_head head = {.magic = VIEW_MAGIC, .layout = VIEW_LAYOUT + 1};
	int fd = memfd_create("test", MFD_ALLOW_SEALING);
	struct view *view;

	CU_ASSERT(pwrite(fd, &head, sizeof head, 0) > 0 && weft__view_open(fd, &view) == -WEFT_EPROTO);
	CU_ASSERT(!ftruncate(fd, 0) && !fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK) &&
		  weft__view_open(fd, &view) == -WEFT_EPROTO);
	CU_ASSERT(pwrite(fd, &head, sizeof head, 0) > 0 && weft__view_open(fd, &view) == -WEFT_EVERSION);
	close(fd);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_writer_may_stop_at_any_instruction_of_a_transaction),
		SUITE_CASE(a_reader_sees_whole_revisions_while_memory_is_reused),
		SUITE_CASE(a_read_keeps_its_revision_until_that_is_compacted_or_memory_is_reused),
		SUITE_CASE(it_grows_under_its_readers_and_outlives_its_writer),
		SUITE_CASE(nine_keys_in_ten_are_found_without_the_trie),
		SUITE_CASE(keys_that_crowd_one_bucket_are_found_as_they_change_and_go),
		SUITE_CASE(who_has_its_descriptor_cannot_harm_it),
		SUITE_CASE(a_file_that_can_shrink_or_has_another_layout_is_refused),
	};

	return suite_main("view", cases, SUITE_COUNT(cases), argc, argv);
}
