/* SPDX-License-Identifier: Apache-2.0 */
/*
 * many_publishers COUNT: publishes one message on each of the topics t.0, t.1 and so on.
 */
#include <stdio.h>
#include <stdlib.h>
#include <weft/topic.h>

int main(int argc, char **argv)
{
	long count = argc == 2 ? strtol(argv[1], NULL, 10) : 0;
	struct weft_publisher *publisher = NULL;
	int rc = weft_publisher_open(NULL, "t.0", NULL, &publisher);

	for (long i = 0; rc == 0 && i < count; i++) {
		char topic[32];

		snprintf(topic, sizeof topic, "t.%ld", i);
		rc = weft_publish_to(publisher, topic, "x", 1, WEFT_NEVER);
	}
	rc = weft_publisher_close(&publisher) ?: rc;
	if (rc < 0)
		fprintf(stderr, "%s\n", weft_last_error());
	return rc != 0;
}
