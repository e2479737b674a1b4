/* SPDX-License-Identifier: Apache-2.0 */
/*
 * simple_calls NAME CHANNEL PEER: makes one call of weft/simple.h for each line of input, and prints its result. "send TEXT",
 * "request TEXT", "large" (sends 1 MiB), "begin" and "end" (the requests of `weft send`), "fork", and "serve", which prints
 * messages and answers two requests. It exits without closing.
 */
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/simple.h>

static struct weft_simple *simple;
static char large[1 << 20];

static int serve(void)
{
	struct weft_simple_message *message;
	int rc = 0;

	for (int requests = 0;
	     rc == 0 && requests < 2 && (rc = weft_simple_receive(simple, WEFT_NEVER, &message)) == 0;) {
		requests += message->is_request;
		if (message->is_request)
			rc = weft_simple_reply(message, NULL, 0, WEFT_NEVER);
		else
			puts(message->data);
		weft_simple_free(message);
	}
	return rc;
}

static int call_in_child(void)
{
	int status = 0;

	if (fork() == 0)
		_exit(weft_simple_flush(simple, WEFT_NEVER) == -WEFT_EFORK);
	return wait(&status) > 0 && WEXITSTATUS(status) == 1 ? -WEFT_EFORK : 0;
}

static int call(const char *peer, const char *verb, const char *text, struct weft_simple_message **reply)
{
	static uint64_t stream[2]; /* kind, and bytes sent */

	if (strcmp(verb, "send") == 0) {
		stream[1] += strlen(text);
		return weft_simple_send(simple, peer, text, strlen(text), WEFT_NEVER);
	}
	if (strcmp(verb, "request") == 0)
		return weft_simple_request(simple, peer, text, strlen(text), WEFT_NEVER, reply);
	if (strcmp(verb, "large") == 0)
		return weft_simple_send(simple, peer, memset(large, 'x', sizeof large), sizeof large, WEFT_NEVER);
	if (strcmp(verb, "serve") == 0)
		return serve();
	if (strcmp(verb, "fork") == 0)
		return call_in_child();
	stream[0] = strcmp(verb, "begin") == 0 ? 1 : 2;
	return weft_simple_request(simple, peer, stream, sizeof stream, WEFT_NEVER, NULL);
}

int main(int argc, char **argv)
{
	char line[256];

	if (argc != 4 || weft_simple_open(argv[1], argv[2], &simple) < 0)
		return weft_fail(NULL);
	while (fgets(line, sizeof line, stdin)) {
		struct weft_simple_message *reply = NULL;
		const char *verb = strtok(line, " \n"), *text = strtok(NULL, "\n");
		int rc = call(argv[3], verb, text ? text : "", &reply);

		if (rc < 0 || reply)
			puts(reply ? reply->data : weft_error_name(rc));
		(void)fflush(stdout);
		weft_simple_free(reply);
	}
	return 0;
}
