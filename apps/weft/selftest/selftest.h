/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft selftest`: a client checks the network to a listener, over one channel. The listener echoes each request, except that it
 * answers SELFTEST_STATUS with JSON. Plain messages begin with a sequence number, which the listener checks.
 */
#ifndef SELFTEST_H
#define SELFTEST_H

#include "common/stream.h"

#include <jansson.h>

#define SELFTEST_NAME "weft-selftest"
#define SELFTEST_STATUS "status"
#define SELFTEST_MESSAGE_MAX ((size_t)16 << 20)
#define SELFTEST_MTU_TEST_BYTES ((size_t)128 << 10) /* fills two packets of any network */
#define SELFTEST_BATCH 32u                          /* requests in flight */

struct selftest_opts {
	const char *listen, *to, *security, *report;
	uint64_t size_max_bytes, duration_ns;
	bool json;
};

/* Ordered by severity. */
enum selftest_result { SELFTEST_SKIP, SELFTEST_OK, SELFTEST_WARN, SELFTEST_FAIL };

struct selftest_call {
	const unsigned char *data;
	size_t len_bytes;
	int status; /* 1 while pending */
};

/* The client's node, and its link to the listener. */
struct selftest_client {
	const struct selftest_opts *opts;
	const unsigned char *pattern; /* random bytes, 256 more than the largest message */
	char peer[WEFT_NAME_MAX + 1];
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_sender *sender;
	uint64_t sent_messages;
	struct selftest_call calls[SELFTEST_BATCH];
	json_t *status; /* the listener's last */
};

/* ---- host.c: what either side knows of itself ---- */

/* Opens a node without workers, and the channel. */
int selftest_open(struct weft_node_opts *opts, struct weft_node **node, struct weft_channel **channel);
/* Takes over the log, and keeps its latest warnings and errors. */
void selftest_log_start(void);
/* Gives a copy of those lines. */
json_t *selftest_log(void);
bool selftest_has_logged(const char *text);
/* Version, kernel, NICs and network settings; never credentials. Gives. */
json_t *selftest_host(void);
/* This process's packet counters and MTU towards a peer. Gives. */
json_t *selftest_counters(const char *peer);

/* ---- listener.c ---- */

int selftest_listen(const struct selftest_opts *opts);

/* ---- client.c: all return 0, or an error with a message ---- */

uint64_t selftest_now(void);
/* With faults, the first of the addresses goes through the fault driver. Call selftest_disconnect after an error too. */
int selftest_connect(struct selftest_client *client, const char *addresses, const char *faults);
void selftest_disconnect(struct selftest_client *client);
/* Sends count requests, each one byte longer than the last, and compares the replies. */
int selftest_echo(struct selftest_client *client, size_t first_bytes, unsigned int count);
/* Sends the next numbered message. */
int selftest_send(struct selftest_client *client, size_t len_bytes);
/* Updates client->status, and checks that all numbered messages arrived once and in order. */
int selftest_sync(struct selftest_client *client);

/* ---- checks.c ---- */

/* Runs all checks, appends them to the array and returns the worst result. Prints them unless opts->json. */
enum selftest_result selftest_run(struct selftest_client *client, json_t *checks);
const char *selftest_result_name(enum selftest_result result);

#endif
