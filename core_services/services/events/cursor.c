/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A subscription's position in each host, and its text: "START,HOST=POSITION,...", with hexadecimal numbers.
 */
#include "events/client.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define HOSTS_MAX ((size_t)4 * WEFT_OVERLAY_MEMBERS_MAX)

struct host_reader *weft__subscription_host(struct weft_event_subscription *subscription, const char *name)
{
	size_t low = 0, high = subscription->host_count;
	struct host_reader **hosts, *host;

	while (low < high) {
		size_t middle = (low + high) / 2;
		int order = strcmp(subscription->hosts[middle]->name, name);

		if (order == 0)
			return subscription->hosts[middle];
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	if (subscription->host_count == HOSTS_MAX ||
	    !(hosts = reallocarray(subscription->hosts, subscription->host_count + 1, sizeof *hosts)))
		return NULL;
	subscription->hosts = hosts;
	host = malloc(sizeof *host);
	if (!host)
		return NULL;
	*host = (struct host_reader){.subscription = subscription, .position = subscription->start};
	snprintf(host->name, sizeof host->name, "%s", name);
	memmove(hosts + low + 1, hosts + low, (subscription->host_count++ - low) * sizeof *hosts);
	return hosts[low] = host;
}

static bool parse_position(const char **at, uint64_t *out)
{
	size_t len = strspn(*at, "0123456789abcdef");

	if (!len || len > 16 || ((*at)[len] && (*at)[len] != ','))
		return false;
	*out = strtoull(*at, NULL, 16);
	*at += len;
	return *out <= INT64_MAX;
}

int weft__subscription_parse_cursor(struct weft_event_subscription *subscription, const char *cursor)
{
	bool is_valid = parse_position(&cursor, &subscription->start);

	while (is_valid && *cursor++) {
		size_t len = strcspn(cursor, "=");
		char name[WEFT_NAME_MAX + 1];
		struct host_reader *host;

		snprintf(name, sizeof name, "%.*s", (int)len, cursor);
		is_valid = len <= WEFT_NAME_MAX && cursor[len] && weft__event_type_is_valid(name);
		if (!is_valid)
			break;
		host = weft__subscription_host(subscription, name);
		if (!host)
			return weft_set_error(WEFT_ENOMEM, "no memory for the hosts of a cursor");
		cursor += len + 1;
		is_valid = host->is_exact = parse_position(&cursor, &host->position);
	}
	return is_valid ? 0
			: weft_set_error(WEFT_EINVAL, "the cursor is invalid: use one that a subscription gave, or 0");
}

int weft_event_subscription_cursor(const struct weft_event_subscription *subscription, char **out)
{
	char *text = malloc((subscription->host_count + 1) * (WEFT_NAME_MAX + 18)), *at = text;

	if (!text)
		return weft_set_error(WEFT_ENOMEM, "no memory for a cursor");
	at += sprintf(at, "%" PRIx64, subscription->start);
	for (size_t i = 0; i < subscription->host_count; i++)
		if (subscription->hosts[i]->is_exact)
			at += sprintf(at, ",%s=%" PRIx64, subscription->hosts[i]->name,
				      subscription->hosts[i]->position);
	*out = text;
	return 0;
}
