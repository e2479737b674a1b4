/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>
#include <weft/topic.h>

int main(int argc, char **argv)
{
	struct weft_publisher *news;

	if (weft_publisher_open(NULL, "news.local", NULL, &news) < 0)
		return weft_fail(NULL);
	for (int i = 1; i < argc; i++)
		if (weft_publish(news, argv[i], strlen(argv[i])) < 0)
			return weft_fail(NULL);
	return weft_publisher_close(&news) < 0 ? weft_fail(NULL) : 0;
}
