/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <weft/topic.h>

int main(void)
{
	const struct weft_topic_message *m;
	struct weft_subscriber *news;

	if (weft_subscriber_open(NULL, "news.>", NULL, &news) == 0)
		while (weft_subscriber_next(news, WEFT_NEVER, &m) == 0)
			if (!m->missed)
				dprintf(1, "%s: %.*s\n", m->topic, (int)m->len_bytes, (const char *)m->data);
	return weft_fail(NULL);
}
