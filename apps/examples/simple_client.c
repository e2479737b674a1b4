/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <weft/simple.h>
int main(void)
{
	struct weft_simple_message *reply;
	struct weft_simple *client;
	if (weft_simple_open(NULL, "greet", &client) < 0 ||
	    weft_simple_request(client, "greeter", "world", 5, weft_deadline_ms(10000), &reply) < 0)
		return weft_fail(NULL);
	puts(reply->data);
}
