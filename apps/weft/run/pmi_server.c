/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PMI-1 for the ranks of `weft run`: one key-value space and a barrier. That is enough for libweft-job and for MPICH.
 */
#include "run/pmi_server.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KVS_NAME "weft-run"
#define FAILED_RANK_KEY "weft-failed-rank"
#define VALUE_BYTES 1024

struct request {
	const char *cmd, *key, *value, *exitcode;
};

bool pmi_server_open(struct pmi_server *server)
{
	server->barrier_count = 0;
	server->abort_status = -1;
	server->clients = calloc(server->size, sizeof *server->clients);
	server->values = json_pack("{so}", "PMI_process_mapping", json_sprintf("(vector,(0,1,%u))", server->size));
	return server->clients && server->values;
}

void pmi_server_close(struct pmi_server *server)
{
	json_decref(server->values);
	free(server->clients);
}

int pmi_server_failed_rank(const struct pmi_server *server)
{
	const char *text = json_string_value(json_object_get(server->values, FAILED_RANK_KEY));
	unsigned long rank = text ? strtoul(text, NULL, 10) : server->size;

	return rank < server->size ? (int)rank : -1;
}

static __attribute__((format(printf, 3, 4))) void reply(const struct pmi_server *server, unsigned int rank,
							const char *format, ...)
{
	char line[PMI_LINE_BYTES];
	va_list args;

	va_start(args, format);
	vsnprintf(line, sizeof line, format, args);
	va_end(args);
	server->reply(server->user, rank, line);
}

static struct request parse(char *line)
{
	struct request request = {.cmd = "", .exitcode = "1"};

	for (char *value; (value = strsep(&line, " "));) {
		const char *name = strsep(&value, "=");

		if (value && strcmp(name, "cmd") == 0)
			request.cmd = value;
		else if (value && strcmp(name, "key") == 0)
			request.key = value;
		else if (value && strcmp(name, "value") == 0)
			request.value = value;
		else if (value && strcmp(name, "exitcode") == 0)
			request.exitcode = value;
	}
	return request;
}

/* The first value of a key stays. */
static void put(struct pmi_server *server, unsigned int rank, const struct request *request)
{
	bool stored = strlen(request->value) < VALUE_BYTES && !json_object_get(server->values, request->key) &&
		      json_object_set_new_nocheck(server->values, request->key, json_string_nocheck(request->value)) ==
			      0;

	reply(server, rank, "cmd=put_result %s\n", stored ? "rc=0 msg=success" : "rc=-1 msg=duplicate_or_too_long");
}

static void get(const struct pmi_server *server, unsigned int rank, const char *key)
{
	const char *value = json_string_value(json_object_get(server->values, key));

	if (value)
		reply(server, rank, "cmd=get_result rc=0 msg=success value=%s\n", value);
	else
		reply(server, rank, "cmd=get_result rc=-1 msg=key_not_found value=unknown\n");
}

static void enter_barrier(struct pmi_server *server, unsigned int rank)
{
	server->clients[rank].in_barrier = true;
	if (++server->barrier_count < server->size)
		return;
	server->barrier_count = 0;
	for (unsigned int i = 0; i < server->size; i++) {
		server->clients[i].in_barrier = false;
		reply(server, i, "cmd=barrier_out\n");
	}
}

static bool handle(struct pmi_server *server, unsigned int rank, char *line)
{
	const struct request request = parse(line);
	const char *cmd = request.cmd;

	if (strcmp(cmd, "init") == 0)
		reply(server, rank, "cmd=response_to_init pmi_version=1 pmi_subversion=1 rc=0\n");
	else if (strcmp(cmd, "get_maxes") == 0)
		reply(server, rank, "cmd=maxes kvsname_max=256 keylen_max=64 vallen_max=%d\n", VALUE_BYTES);
	else if (strcmp(cmd, "get_appnum") == 0)
		reply(server, rank, "cmd=appnum appnum=0\n");
	else if (strcmp(cmd, "get_universe_size") == 0)
		reply(server, rank, "cmd=universe_size size=%u\n", server->size);
	else if (strcmp(cmd, "get_my_kvsname") == 0)
		reply(server, rank, "cmd=my_kvsname kvsname=" KVS_NAME "\n");
	else if (strcmp(cmd, "put") == 0 && request.key && request.value)
		put(server, rank, &request);
	else if (strcmp(cmd, "get") == 0 && request.key)
		get(server, rank, request.key);
	else if (strcmp(cmd, "barrier_in") == 0 && !server->clients[rank].in_barrier)
		enter_barrier(server, rank);
	else if (strcmp(cmd, "finalize") == 0)
		reply(server, rank, "cmd=finalize_ack\n");
	else if (strcmp(cmd, "abort") == 0)
		server->abort_status = (int)(strtoul(request.exitcode, NULL, 10) & 255);
	else
		return false;
	return true;
}

bool pmi_server_receive(struct pmi_server *server, unsigned int rank, const char *bytes, size_t len)
{
	struct pmi_client *client = &server->clients[rank];

	for (size_t i = 0; i < len; i++) {
		if (client->len == sizeof client->line)
			return false;
		if (bytes[i] != '\n') {
			client->line[client->len++] = bytes[i];
			continue;
		}
		client->line[client->len] = 0;
		client->len = 0;
		if (!handle(server, rank, client->line))
			return false;
	}
	return true;
}
