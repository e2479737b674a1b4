/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into qemu-user, it hides the machine's reserved huge pages. Version 7.2 does not align their mappings, so mapping
 * a segment fails at random, also after its creator has succeeded.
 */
#include <errno.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

int memfd_create(const char *name, unsigned int flags)
{
	if (flags & MFD_HUGETLB) {
		errno = EINVAL;
		return -1;
	}
	return (int)syscall(SYS_memfd_create, name, flags);
}
