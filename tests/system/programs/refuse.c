/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `refuse ERRNO NUMBER,... COMMAND...` runs a command under a seccomp filter that fails these system calls with ERRNO.
 */
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#define RULES_MAX 128

int main(int argc, char **argv)
{
	struct sock_filter rules[RULES_MAX] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr))};
	struct sock_fprog filter = {1, rules};
	char *number;

	if (argc < 4)
		return 2;
	while ((number = strsep(&argv[2], ",")) && filter.len + 3 <= RULES_MAX) {
		rules[filter.len++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, strtoul(number, NULL, 10),
								   0, 1);
		rules[filter.len++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K,
								   SECCOMP_RET_ERRNO | strtoul(argv[1], NULL, 10));
	}
	rules[filter.len++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) < 0)
		return 2;
	execvp(argv[3], argv + 3);
	return 2;
}
