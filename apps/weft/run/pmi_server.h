/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The server side of the PMI-1 wire protocol, without any I/O: requests go in as bytes, replies come out through a callback.
 */
#ifndef RUN_PMI_SERVER_H
#define RUN_PMI_SERVER_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>

#define PMI_LINE_BYTES 2048

struct pmi_client {
	char line[PMI_LINE_BYTES];
	size_t len;
	bool in_barrier;
};

struct pmi_server {
	unsigned int size, barrier_count;
	struct pmi_client *clients;
	json_t *values;
	void (*reply)(void *user, unsigned int rank, const char *line);
	void *user;
	int abort_status; /* -1 until a rank aborts the job */
};

/* The caller has set size, reply and user. False if there is no memory. */
bool pmi_server_open(struct pmi_server *server);
void pmi_server_close(struct pmi_server *server);
/* Handles what a rank has sent. False if that is not PMI-1, or is a request that is not supported. */
bool pmi_server_receive(struct pmi_server *server, unsigned int rank, const char *bytes, size_t len);
/* The rank that libweft-job has named as the cause of the job's failure, or -1. */
int pmi_server_failed_rank(const struct pmi_server *server);

#endif
