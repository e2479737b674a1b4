/* SPDX-License-Identifier: Apache-2.0 */
/* Prints all recorded news, and then the live ones. Needs `weft topics record 'news.>' --dir DIR`. */
#include <stdio.h>
#include <weft/replay.h>

int main(void)
{
	const struct weft_topic_message *m;
	struct weft_replay *news;

	if (weft_replay_open(NULL, "news.>", NULL, &news) == 0)
		while (weft_replay_next(news, WEFT_NEVER, &m) == 0)
			if (!m->missed)
				dprintf(1, "%s: %.*s\n", m->topic, (int)m->len_bytes, (const char *)m->data);
	return weft_fail(NULL);
}
