/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The node "greeter": answers requests and prints other messages. `simple_server NAME` also registers it as "@NAME".
 */
#include <stdio.h>
#include <weft/simple.h>

int main(int argc, char **argv)
{
	struct weft_simple_message *message;
	struct weft_simple *server;
	char text[256];

	if (weft_simple_open("greeter", "greet", &server) < 0 ||
	    (argc > 1 && weft_simple_register(server, argv[1], WEFT_NEVER) < 0))
		return weft_fail(NULL);
	while (weft_simple_receive(server, WEFT_NEVER, &message) == 0) {
		int len = snprintf(text, sizeof text, "hello, %.200s", message->data);

		if (!message->is_request)
			dprintf(1, "%s says: %s\n", message->peer, message->data);
		else if (weft_simple_reply(message, text, (size_t)len, WEFT_NEVER) < 0)
			weft_fail(NULL); /* prints why; the server goes on */
		weft_simple_free(message);
	}
	return weft_fail(NULL);
}
