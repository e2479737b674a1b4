/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into weftd: while the file "corrupt" exists, the chunks that it sends have a wrong first byte.
 */
#include <dlfcn.h>
#include <unistd.h>
#include <weft/cache.h>
#include <weft/send.h>

int weft_sendv(struct weft_sender *sender, const struct iovec *iov, unsigned int iov_count,
	       const struct weft_send_opts *how)
{
	static unsigned char bytes[256];
	__typeof__(weft_sendv) *real;
	struct iovec changed[2];
	unsigned char wrong;

	*(void **)&real = dlsym(RTLD_NEXT, "weft_sendv");
	if (iov_count != 1 || iov->iov_len != WEFT_BLOB_CHUNK_BYTES || access("corrupt", F_OK) != 0)
		return real(sender, iov, iov_count, how);
	wrong = *(unsigned char *)iov->iov_base ^ 1;
	bytes[wrong] = wrong;
	changed[0] = (struct iovec){&bytes[wrong], 1};
	changed[1] = (struct iovec){(char *)iov->iov_base + 1, iov->iov_len - 1};
	return real(sender, changed, 2, how);
}
