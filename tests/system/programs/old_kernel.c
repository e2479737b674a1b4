/* SPDX-License-Identifier: Apache-2.0 */
/* `old_kernel COMMAND...` runs a command under a seccomp filter that refuses newer calls and flags as Linux 5.3 does. */
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define SKIP_UNLESS(test, value, count) BPF_JUMP(BPF_JMP | (test) | BPF_K, value, 0, count)
#define FAIL(error) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (error))
/* Refuses a call if the low half of an argument passes the test. */
#define REFUSE(call, arg, test, value, error) \
	LOAD(nr), SKIP_UNLESS(BPF_JEQ, call, 3), LOAD(args[arg]), SKIP_UNLESS(test, value, 1), FAIL(error)
/* The same, but only if the second argument is this level or command. */
#define REFUSE_IN(call, second, test, third, error)                                                             \
	LOAD(nr), SKIP_UNLESS(BPF_JEQ, call, 5), LOAD(args[1]), SKIP_UNLESS(BPF_JEQ, second, 3), LOAD(args[2]), \
		SKIP_UNLESS(test, third, 1), FAIL(error)

/* Each comment names the last value that Linux 5.3 has. */
static struct sock_filter rules[] = {
	LOAD(nr),
	SKIP_UNLESS(BPF_JGT, SYS_clone3, 1),
	FAIL(ENOSYS),
	REFUSE(SYS_madvise, 2, BPF_JGT, 19, EINVAL),                     /* MADV_KEEPONFORK */
	REFUSE(SYS_memfd_create, 1, BPF_JSET, 0x03fffff8, EINVAL),       /* MFD_HUGETLB */
	REFUSE(SYS_mremap, 3, BPF_JGT, 3, EINVAL),                       /* MREMAP_FIXED */
	REFUSE(SYS_membarrier, 0, BPF_JGT, 64, EINVAL),                  /* ..._SYNC_CORE */
	REFUSE(SYS_getrandom, 2, BPF_JGT, 3, EINVAL),                    /* GRND_RANDOM */
	REFUSE(SYS_pidfd_open, 1, BPF_JGT, 0, EINVAL),                   /* no flags */
	REFUSE(SYS_waitid, 0, BPF_JGT, 2, EINVAL),                       /* P_PGID */
	REFUSE(SYS_io_uring_register, 1, BPF_JGT, 5, EINVAL),            /* IORING_UNREGISTER_EVENTFD */
	REFUSE(SYS_pwritev2, 5, BPF_JSET, ~0x17u, EOPNOTSUPP),           /* RWF_APPEND; no RWF_NOWAIT on pipes */
	REFUSE_IN(SYS_fcntl, 1033, BPF_JGT, 0x1f, EINVAL),               /* F_ADD_SEALS: F_SEAL_FUTURE_WRITE */
	REFUSE_IN(SYS_getsockopt, SOL_SOCKET, BPF_JGT, 68, ENOPROTOOPT), /* SO_DETACH_REUSEPORT_BPF */
	REFUSE_IN(SYS_setsockopt, SOL_SOCKET, BPF_JGT, 68, ENOPROTOOPT),
	BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
};

int main(int argc, char **argv)
{
	struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};

	if (argc > 1 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0)
		execvp(argv[1], argv + 1);
	perror("old_kernel");
	return 2;
}
