/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For perf/cpu: all roles of a workload take turns in one thread, and the time of each turn is booked to its role. No role waits
 * for another, so the result does not depend on the scheduler or on the number of cores.
 */
#ifndef PERF_CLUSTER_TURNS_H
#define PERF_CLUSTER_TURNS_H

#include "work.h"

/* The client is on host 0, and the server on host 1. A host's daemon has the role ROLE_CLIENT_DAEMON + host. */
enum role { ROLE_CLIENT, ROLE_SERVER, ROLE_CLIENT_DAEMON, ROLE_SERVER_DAEMON };

/* This thread, and those that it starts, now open their sockets in the network namespace $NETNS0 or $NETNS1. */
void turns_enter(unsigned int host);
/* A role's turn begins. It lasts until the next one does. */
void turns_begin(enum role role);
/* Repeats a round of turns, and adds their times to work.progress. */
_Noreturn void turns_run(void (*round)(void));

#endif
