/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into weftd: while the file "corrupt" exists, it sends zeros instead of its chunks.
 */
#include <dlfcn.h>
#include <unistd.h>
#include <weft/cache.h>
#include <weft/region.h>

int weft_loan_wrap(struct weft_worker *worker, struct weft_region *region, const void *data, size_t len_bytes,
		   weft_loan_done_fn *done, void *user, struct weft_loan **out)
{
	static unsigned char zeros[WEFT_BLOB_CHUNK_BYTES];
	__typeof__(weft_loan_wrap) *real;

	*(void **)&real = dlsym(RTLD_NEXT, "weft_loan_wrap");
	if (len_bytes == sizeof zeros && access("corrupt", F_OK) == 0)
		data = zeros;
	return real(worker, region, data, len_bytes, done, user, out);
}
