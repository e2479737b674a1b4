/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What RDMA devices refuse, in words.
 */
#include "verbs/error.h"

#include <errno.h>
#include <string.h>
#include <sys/resource.h>
#include <weft/errors.h>

int weft__verbs_error(const char *what)
{
	struct rlimit limit = {0};
	int error = errno;

	getrlimit(RLIMIT_MEMLOCK, &limit);
	if ((error == ENOMEM || error == EAGAIN) && limit.rlim_cur != RLIM_INFINITY)
		return weft_set_error(
			WEFT_ENOMEM,
			"verbs: %s: RDMA devices need locked memory, and this process may "
			"have %llu KiB of it: raise the limit (ulimit -l unlimited, LimitMEMLOCK=infinity)",
			what, (unsigned long long)limit.rlim_cur / 1024);
	return weft_set_error(weft_error_from_errno(error), "verbs: %s: %s", what, strerror(error));
}

int weft__verbs_region_error(bool needs_writing)
{
	if (errno != EFAULT)
		return weft__verbs_error("a region cannot be registered");
	return weft_set_error(WEFT_EINVAL, "verbs: a region cannot be registered: %s",
			      needs_writing
				      ? "its memory is not mapped writable"
				      : "it is not mapped, or is a read-only shared mapping, which needs Linux 6.2");
}
