/* SPDX-License-Identifier: Apache-2.0 */
/* Two ways to reach all descendants: /proc and a cgroup. All but weft__cgroup_create are safe after a fork. */
#ifndef WEFT_LAUNCHER_DESCENDANTS_H
#define WEFT_LAUNCHER_DESCENDANTS_H

#include <stdbool.h>
#include <sys/types.h>

/* Signals this process's descendants, and a process group unless that is 0, each process once. Returns whether it reached a
 * live one outside the group. */
bool weft__descendants_signal(int number, pid_t group);

/* Gives the path of a new cgroup below this process's, or NULL unless that is delegated. The others accept NULL. */
char *weft__cgroup_create(void);
void weft__cgroup_enter(const char *path);
void weft__cgroup_kill(const char *path);
/* Waits briefly for killed processes to leave it. */
void weft__cgroup_remove(const char *path);

#endif
