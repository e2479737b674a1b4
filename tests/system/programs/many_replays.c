/* SPDX-License-Identifier: Apache-2.0 */
/*
 * many_replays PATTERN: opens replays until the recorder refuses one, and then makes room for it.
 */
#include <stdio.h>
#include <weft/replay.h>

#define REPLAYS_MAX 1100

int main(int argc, char **argv)
{
	static struct weft_replay *replays[REPLAYS_MAX];
	const struct weft_topic_message *message;
	struct weft_topics *topics = NULL;
	int rc = argc == 2 ? weft_topics_open(NULL, NULL, NULL, &topics) : -WEFT_EINVAL, count = 0;

	for (; rc == 0 && count < REPLAYS_MAX; count++) {
		rc = weft_replay_open(topics, argv[1], NULL, &replays[count]);
		/* The others keep their places only while they ask. */
		for (int i = count % 64 ? count : 0; rc == 0 && i < count; i++)
			(void)weft_replay_next(replays[i], 0, &message);
		rc = rc ?: weft_replay_next(replays[count], WEFT_NEVER, &message);
	}
	if (rc == -WEFT_EBUSY) {
		weft_replay_close(&replays[0]);
		while ((rc = weft_replay_next(replays[count - 1], WEFT_NEVER, &message)) == -WEFT_EBUSY)
			continue;
	}
	if (rc == 0)
		printf("%d are served, and the next once one has closed\n", count - 1);
	else
		fprintf(stderr, "%s\n", weft_last_error());
	while (count)
		weft_replay_close(&replays[--count]);
	weft_topics_close(&topics);
	return rc != 0;
}
