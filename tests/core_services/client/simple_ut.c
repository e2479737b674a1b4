/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/simple.h between two handles of one process. tests/system/test_simple.py has the cases with several.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <weft/simple.h>

#define THREADS 4
#define MAX_BYTES ((size_t)1 << 20)

static struct weft_simple *server, *client;
static const char *server_name;
static char large[MAX_BYTES + 1];

static void open_pair(void)
{
	CU_ASSERT_FATAL(weft_simple_open(NULL, "test", &server) == 0 && weft_simple_open(NULL, "test", &client) == 0);
	server_name = weft_node_name(weft_simple_node(server));
}

static void close_pair(void)
{
	CU_ASSERT(weft_simple_close(&client) == 0);
	CU_ASSERT(weft_simple_close(&server) == 0 && !server);
}

/* Echoes until shutdown, except for the requests "deny", "drop" and "long". Returns non-NULL if all went as expected. */
static void *echo(void *user)
{
	struct weft_simple_message *request;
	bool ok = true;
	int rc;

	while ((rc = weft_simple_receive(server, WEFT_NEVER, &request)) == 0) {
		if (strcmp(request->data, "deny") == 0)
			ok &= weft_simple_reply_error(request, -WEFT_EACCES) == 0;
		else if (strcmp(request->data, "long") == 0)
			ok &= weft_simple_reply(request, large, sizeof large, WEFT_NEVER) == -WEFT_EMSGSIZE;
		else if (strcmp(request->data, "drop") != 0)
			ok &= weft_simple_reply(request, request->data, request->len_bytes, WEFT_NEVER) == 0 &&
			      weft_simple_reply(request, "", 0, WEFT_NEVER) == -WEFT_EINVAL;
		weft_simple_free(request);
	}
	return ok && rc == -WEFT_ECLOSED ? user : NULL;
}

static bool is_echoed(const void *data, size_t len_bytes)
{
	struct weft_simple_message *reply = NULL;
	bool ok = weft_simple_request(client, server_name, data, len_bytes, patience_end_ns(), &reply) == 0 &&
		  reply->len_bytes == len_bytes && memcmp(reply->data, data, len_bytes) == 0;

	weft_simple_free(reply);
	return ok;
}

static void *ask(void *user)
{
	for (uintptr_t i = 0; i < 100; i++)
		if (!is_echoed((uintptr_t[]){(uintptr_t)user, i}, 2 * sizeof i))
			return NULL;
	return is_echoed(large, MAX_BYTES) && is_echoed("", 0) ? user : NULL;
}

static void join_all(pthread_t *threads)
{
	for (int i = 0; i < THREADS; i++) {
		void *result = NULL;

		CU_ASSERT(pthread_join(threads[i], &result) == 0 && result);
	}
}

static void threads_share_handles_and_each_gets_its_own_reply(void)
{
	pthread_t servers[THREADS], clients[THREADS];

	open_pair();
	for (int i = 0; i < THREADS; i++) {
		CU_ASSERT_FATAL(pthread_create(&servers[i], NULL, echo, large) == 0);
		CU_ASSERT_FATAL(pthread_create(&clients[i], NULL, ask, &large[i]) == 0);
	}
	join_all(clients);
	CU_ASSERT(weft_simple_request(client, server_name, "deny", 4, patience_end_ns(), NULL) == -WEFT_EACCES);
	CU_ASSERT(weft_simple_request(client, server_name, "drop", 4, patience_end_ns(), NULL) == -WEFT_ECANCELED);
	CU_ASSERT(weft_simple_request(client, server_name, "long", 4, patience_end_ns(), NULL) == -WEFT_ECANCELED);
	weft_simple_shutdown(server);
	join_all(servers);
	close_pair();
}

static void a_slow_receiver_holds_the_sender_back_and_loses_nothing(void)
{
	struct weft_simple_message *message;
	unsigned int sent = 0;

	open_pair();
	while (sent < 2000 && weft_simple_send(client, server_name, &sent, sizeof sent,
					       sent < 256 ? patience_end_ns() : weft_deadline_ms(50)) == 0)
		sent++;
	CU_ASSERT(sent >= 256 && sent < 2000);
	CU_ASSERT(weft_simple_close(&client) == 0);
	for (unsigned int i = 0; i < sent; i++) {
		CU_ASSERT_FATAL(weft_simple_receive(server, patience_end_ns(), &message) == 0);
		CU_ASSERT(!message->is_request && memcmp(message->data, &i, sizeof i) == 0);
		weft_simple_free(message);
	}
	CU_ASSERT(weft_simple_receive(server, 0, &message) == -WEFT_ETIMEDOUT);
	close_pair();
}

static void *ask_until_shutdown(void *unused)
{
	(void)weft_simple_request(client, server_name, "?", 1, WEFT_NEVER, NULL);
	return unused;
}

static void errors_say_what_is_wrong(void)
{
	struct weft_simple_message *request = NULL;
	pthread_t asker;

	open_pair();
	CU_ASSERT(weft_simple_send(client, "nobody", "", 0, weft_deadline_ms(10)) == -WEFT_ETIMEDOUT);
	CU_ASSERT(strstr(weft_last_error(), "nobody") != NULL);
	CU_ASSERT(weft_simple_send(client, "no body", "", 0, patience_end_ns()) == -WEFT_EINVAL);
	CU_ASSERT(weft_simple_send(client, NULL, "", 0, 0) == -WEFT_EINVAL);
	CU_ASSERT(weft_simple_send(client, server_name, NULL, 1, 0) == -WEFT_EINVAL);
	CU_ASSERT(weft_simple_send(client, server_name, large, sizeof large, patience_end_ns()) == -WEFT_EMSGSIZE);
	CU_ASSERT(weft_simple_request(client, server_name, "", 0, weft_deadline_ms(10), NULL) == -WEFT_ETIMEDOUT);
	CU_ASSERT_FATAL(pthread_create(&asker, NULL, ask_until_shutdown, NULL) == 0);
	/* The request that has timed out may still be served, by the error of the server's clock. */
	while (weft_simple_receive(server, patience_end_ns(), &request) == 0 && request->len_bytes == 0)
		weft_simple_free(request);
	CU_ASSERT(weft_simple_deadline(request) == WEFT_NEVER && weft_simple_status(request) == 0);
	weft_simple_shutdown(client);
	pthread_join(asker, NULL);
	CU_ASSERT(weft_simple_close(&client) == 0);
	CU_ASSERT(PATIENCE_UNTIL((void)0, weft_simple_status(request) < 0));
	close_pair();
	CU_ASSERT(weft_simple_reply(request, "", 0, WEFT_NEVER) == -WEFT_ECLOSED);
	weft_simple_free(request);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(threads_share_handles_and_each_gets_its_own_reply),
		SUITE_CASE(a_slow_receiver_holds_the_sender_back_and_loses_nothing),
		SUITE_CASE(errors_say_what_is_wrong),
	};

	return suite_main("simple", cases, SUITE_COUNT(cases), argc, argv);
}
