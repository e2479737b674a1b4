/* SPDX-License-Identifier: Apache-2.0 */
/* Shares the orders with its other instances. Needs `weft topics record 'orders.>' --dir DIR --name orders`. */
#include <stdio.h>
#include <weft/consumer.h>

int main(void)
{
	const struct weft_topic_message *m;
	struct weft_consumer *orders;

	if (weft_consumer_open("billing", "orders.>", NULL, WEFT_NEVER, &orders) < 0)
		return weft_fail(NULL);
	while (weft_consumer_next(orders, WEFT_NEVER, &m) == 0) {
		if (m->missed)
			dprintf(2, "%s: messages may be missing\n", m->topic);
		else
			dprintf(1, "%s: %.*s\n", m->topic, (int)m->len_bytes, (const char *)m->data);
		weft_consumer_ack(orders);
	}
	return weft_fail(NULL);
}
