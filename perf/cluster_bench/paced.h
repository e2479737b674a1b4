/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Open-loop requests for open_loop.py. paced.c keeps the schedule and the statistics; each system has the three calls below.
 */
#ifndef PERF_CLUSTER_PACED_H
#define PERF_CLUSTER_PACED_H

#include "work.h"

#define PACED_BYTES 64u
#define SECOND_NS UINT64_C(1000000000)

/* A server calls work_ready and paced_pin, and does not return. */
void system_open(bool is_server, bool polls);
/* Sends PACED_BYTES. False: try again after a turn. */
bool system_send(const void *request);
/* Waits for replies, at most for that long. */
void system_turn(uint64_t wait_ns);

/* Pins only the calling thread, so that a system's helper threads may use any CPU. */
void paced_pin(void);
void paced_on_reply(const void *reply, size_t len_bytes);

#endif
