/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The timed loops of perf/cache.py. Each mode prints one number.
 *
 *   repeat ID         ns for a repeated get, a read of one byte and the release
 *   first ID          ns from this process's first get to the first byte
 *   read ID           reads all of the blob, prints a checksum, and keeps it mapped until standard input ends
 *   trace FILE BYTES  the hits of a trace of keys; a miss puts a blob of that size
 *   memcached PATH, redis PATH   ns for a get of 1 KiB over that Unix socket
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#include <weft/cache.h>

#define REPEATS 5000000
#define SOCKET_REPEATS 20000
#define VALUE_BYTES 1024

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static void must(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static double time_gets(struct weft_cache *cache, const struct weft_blob_id *id, unsigned int count)
{
	uint64_t start_ns = now_ns();
	const struct weft_blob *blob;

	for (unsigned int i = 0; i < count; i++) {
		must(weft_cache_get(cache, id, NULL, WEFT_NEVER, &blob));
		(void)*(const volatile char *)blob->data;
		weft_blob_release(blob);
	}
	return (double)(now_ns() - start_ns) / count;
}

static void read_all(struct weft_cache *cache, const struct weft_blob_id *id)
{
	const struct weft_blob *blob;
	uint64_t sum = 0;

	must(weft_cache_get(cache, id, NULL, WEFT_NEVER, &blob));
	for (uint64_t i = 0; i < blob->size_bytes / sizeof sum; i++)
		sum += ((const uint64_t *)blob->data)[i];
	printf("%" PRIu64 "\n", sum);
	fflush(stdout);
	while (getchar() != EOF)
		continue;
}

static void replay(struct weft_cache *cache, const char *path, size_t size_bytes)
{
	char *data = calloc(1, size_bytes), key[32] = "";
	FILE *trace = fopen(path, "r");
	const struct weft_blob *blob;
	struct weft_blob_id id;
	uint64_t hits = 0;

	if (!data || !trace || size_bytes < sizeof key)
		exit(2);
	for (; fgets(key, sizeof key, trace); memset(key, 0, sizeof key)) {
		memcpy(data, key, sizeof key);
		must(weft_blob_id_compute(data, size_bytes, &id));
		if (weft_cache_get(cache, &id, NULL, WEFT_NEVER, &blob) == 0) {
			weft_blob_release(blob);
			hits++;
		} else {
			must(weft_cache_put(cache, data, size_bytes, NULL, WEFT_NEVER, &id));
		}
	}
	printf("%" PRIu64 "\n", hits);
	fclose(trace);
	free(data);
}

static void round_trip(int fd, const char *request, size_t answer_bytes)
{
	char answer[2 * VALUE_BYTES];

	if (write(fd, request, strlen(request)) < 0 ||
	    recv(fd, answer, answer_bytes, MSG_WAITALL) != (ssize_t)answer_bytes)
		exit(1);
}

static int time_server(bool is_redis, const char *path)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	size_t framing = strlen(is_redis ? "$1024\r\n\r\n" : "VALUE k 0 1024\r\n\r\nEND\r\n");
	int fd = socket(AF_UNIX, SOCK_STREAM, 0);
	char set[2 * VALUE_BYTES];
	uint64_t start_ns;

	snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
	if (connect(fd, (struct sockaddr *)&address, sizeof address) < 0) {
		perror(path);
		return 1;
	}
	snprintf(set, sizeof set, "%s%0*d\r\n", is_redis ? "SET k " : "set k 0 0 1024\r\n", VALUE_BYTES, 0);
	round_trip(fd, set, strlen(is_redis ? "+OK\r\n" : "STORED\r\n"));
	start_ns = now_ns();
	for (unsigned int i = 0; i < SOCKET_REPEATS; i++)
		round_trip(fd, is_redis ? "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n" : "get k\r\n", VALUE_BYTES + framing);
	printf("%.1f\n", (double)(now_ns() - start_ns) / SOCKET_REPEATS);
	return close(fd);
}

int main(int argc, char **argv)
{
	struct weft_cache *cache;
	struct weft_blob_id id;

	if (argc < 3)
		return 2;
	if (strcmp(argv[1], "memcached") == 0 || strcmp(argv[1], "redis") == 0)
		return time_server(strcmp(argv[1], "redis") == 0, argv[2]);
	must(weft_cache_open(NULL, WEFT_NEVER, &cache));
	if (strcmp(argv[1], "trace") == 0 && argc == 4) {
		replay(cache, argv[2], strtoul(argv[3], NULL, 10));
	} else {
		must(weft_blob_id_parse(argv[2], &id));
		if (strcmp(argv[1], "repeat") == 0)
			time_gets(cache, &id, 1);
		if (strcmp(argv[1], "read") == 0)
			read_all(cache, &id);
		else
			printf("%.1f\n", time_gets(cache, &id, strcmp(argv[1], "repeat") == 0 ? REPEATS : 1));
	}
	weft_cache_close(&cache);
	return 0;
}
