/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The disk's own limit: records made durable one by one in a file that has been written before, so that no metadata changes. Through
 * the page cache, or as whole blocks past it.
 */
#include "bench.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#define BLOCK_BYTES 4096
#define FILE_BYTES (4u << 20)

void bench_disk(struct bench *bench)
{
	static _Alignas(BLOCK_BYTES) char data[FILE_BYTES];
	bool direct = bench->argument_count > 1;
	size_t len_bytes = direct || bench->size_bytes > BLOCK_BYTES ? BLOCK_BYTES : bench->size_bytes;
	int fd = open(bench->arguments[0], O_WRONLY | O_CREAT | O_EXCL | (direct ? O_DIRECT | O_DSYNC : 0), 0600);
	bool well = fd >= 0 && unlink(bench->arguments[0]) == 0 && write(fd, data, FILE_BYTES) == FILE_BYTES &&
		    fsync(fd) == 0;
	uint64_t began_ns;

	posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED); /* or each record dirties a large folio */
	while (well && bench_more(bench, began_ns = bench_now())) {
		memcpy(data, &began_ns, sizeof began_ns);
		well = pwrite(fd, data, len_bytes, (off_t)(bench->begun % (FILE_BYTES / len_bytes) * len_bytes)) > 0 &&
		       (direct || fdatasync(fd) == 0);
		weft_histogram_record(bench->latency, bench_now() - began_ns);
	}
	if (!well)
		bench_check(weft_set_error(WEFT_EIO, "%s: %s", bench->arguments[0], strerror(errno)));
}
