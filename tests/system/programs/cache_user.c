/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A user of the cache, for test_cache.py.
 *
 *   hold ID...   maps blobs, and checks their content at each SIGUSR1
 *   repeat ID    gets a blob again and again while any system call would kill the thread
 *   search ID S  says whether the text S is anywhere in the slab that it gets for ID
 *   write        stores one version after another under the name "current"
 *   read         follows that name and checks each version; exits with 1 if one is wrong
 */
#include <linux/seccomp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/cache.h>

#define MAX_BYTES (3 << 20)

static struct weft_cache *cache;

static const struct weft_blob *get(const char *text)
{
	const struct weft_blob *blob;
	struct weft_blob_id id;

	if (weft_blob_id_parse(text, &id) < 0 || weft_cache_get(cache, &id, NULL, WEFT_NEVER, &blob) < 0)
		exit(weft_fail(NULL));
	return blob;
}

static void check(const struct weft_blob *blob)
{
	struct weft_blob_id id;

	if (weft_blob_id_compute(blob->data, blob->size_bytes, &id) < 0 || memcmp(&id, &blob->id, sizeof id) != 0) {
		puts("wrong content");
		exit(1);
	}
}

static int hold(char **ids)
{
	sigset_t signals;
	int number;

	sigemptyset(&signals);
	sigaddset(&signals, SIGUSR1);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	for (unsigned int round = 0; round == 0 || sigwait(&signals, &number) == 0; round++) {
		for (char **id = ids; *id; id++)
			check(get(*id));
		printf("checked %u\n", round);
	}
	return 1;
}

static int repeat(const char *text)
{
	const struct weft_blob *blob = get(text);
	struct weft_blob_id id = blob->id;

	weft_blob_release(blob);
	if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_STRICT) < 0)
		return 1;
	for (int i = 0; i < 100000; i++) {
		if (weft_cache_get(cache, &id, NULL, WEFT_NEVER, &blob) < 0)
			return 1;
		weft_blob_release(blob);
	}
	if (write(STDOUT_FILENO, "no system call\n", 15) < 0)
		return 1;
	return (int)syscall(SYS_exit, 0);
}

static int search(const char *text, const char *wanted)
{
	const char *data = get(text)->data, *page = data - (uintptr_t)data % 4096; /* the test's blobs are tiny */

	puts(memmem(page, 4096, wanted, strlen(wanted)) ? "found" : "absent");
	return 0;
}

static int write_versions(void)
{
	static char data[MAX_BYTES];

	for (unsigned int i = (unsigned int)getpid() * 7919;; i++) {
		size_t size_bytes = i * 2654435761U % (i % 2 ? MAX_BYTES : 50000);
		struct weft_blob_id id;

		memset(data, (int)i, size_bytes);
		if (weft_cache_put(cache, data, size_bytes, NULL, WEFT_NEVER, &id) == 0)
			weft_cache_name_set(cache, "current", &id, WEFT_CACHE_ANY_VERSION, WEFT_NEVER, NULL);
	}
}

/* A version consists of one repeated byte, so a partly written one would show even under a matching id. */
static int read_versions(void)
{
	struct weft_cache_name name = {0};
	const struct weft_blob *blob;

	while (weft_cache_name_watch(cache, "current", name.version, WEFT_NEVER, &name) == 0) {
		if (!name.version || weft_cache_get(cache, &name.id, NULL, WEFT_NEVER, &blob) < 0)
			continue;
		check(blob);
		if (blob->size_bytes && memcmp(blob->data, (const char *)blob->data + 1, blob->size_bytes - 1) != 0)
			return puts("partial content"), 1;
		weft_blob_release(blob);
		puts("read");
	}
	return weft_fail(NULL);
}

int main(int argc, char **argv)
{
	int rc;

	setvbuf(stdout, NULL, _IOLBF, 0);
	while ((rc = weft_cache_open(NULL, WEFT_NEVER, &cache)) == -WEFT_ECONNREFUSED)
		usleep(2000);
	if (rc < 0 || argc < 2)
		return weft_fail(NULL);
	if (strcmp(argv[1], "hold") == 0)
		return hold(argv + 2);
	if (strcmp(argv[1], "repeat") == 0 && argc == 3)
		return repeat(argv[2]);
	if (strcmp(argv[1], "search") == 0 && argc == 4)
		return search(argv[2], argv[3]);
	return strcmp(argv[1], "write") == 0 ? write_versions() : read_versions();
}
