/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The same bytes as a file of events, as a frame with the right checksum, as a page, as a read of what was loaded, as a cursor and
 * as rules.
 */
#include "events/client.h"
#include "events/file_format.h"
#include "events/rules.h"
#include "fuzz.h"

#include <stdlib.h>
#include <sys/param.h>

static _Alignas(8) char buffer[EVENTS_PAGE_MAX];

static void load(struct event_store *store, const uint8_t *data, size_t len_bytes)
{
	struct event_file_scan scan;

	weft__event_file_load(store, EVENT_CLASS_APPLICATION, (const char *)data, len_bytes, &scan);
	if (scan.valid_bytes > len_bytes)
		abort();
	for (int i = 0; i < EVENT_CLASSES; i++)
		weft__event_frame_load(store, i, &(struct event_frame){.len_bytes = (uint32_t)len_bytes},
				       (const char *)data);
}

static void read_store(struct event_store *store, const uint8_t *data, size_t len_bytes)
{
	static struct events_read read;
	struct events_page *page = (void *)buffer;

	(void)weft__events_page_is_valid(memcpy(buffer, data, len_bytes), len_bytes);
	if (!weft__events_read_decode(data, len_bytes, &read))
		read = (struct events_read){.last = len_bytes % 3};
	if (!weft__events_page_is_valid(page, weft__event_store_read(store, &read, 1000, NULL, NULL, page)))
		abort();
}

static void parse_cursor(const uint8_t *data, size_t len_bytes)
{
	static struct weft_event_subscription subscription;
	char *text = strndup((const char *)data, len_bytes), *again;

	if (text && weft__subscription_parse_cursor(&subscription, text) == 0 &&
	    weft_event_subscription_cursor(&subscription, &again) == 0) {
		if (weft__subscription_parse_cursor(&subscription, again) < 0)
			abort();
		free(again);
	}
	while (subscription.host_count)
		free(subscription.hosts[--subscription.host_count]);
	free(text);
}

static void on_match(const struct weft_event *event, void *user)
{
	(void)user;
	if (weft__event_check(event) < 0)
		abort();
}

static void apply_rules(const uint8_t *data, size_t len_bytes)
{
	struct event_rules *rules;
	struct weft_value *value;

	if (weft_value_from_yaml((const char *)data, len_bytes, NULL, NULL, &value) < 0)
		return;
	if (weft__event_rules_open(value, &rules) == 0) {
		for (size_t i = 0; i < MIN(len_bytes, 256); i++) {
			struct weft_event event = {data[i] & 1 ? "a" : "b", data[i] & 2 ? "x" : "", .id = i + 1,
						   .time_ns = data[i], .source = ""};

			weft__event_rules_feed(rules, &event, i, on_match, NULL);
		}
		weft__event_rules_close(&rules);
	}
	weft_value_free(&value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct event_store store;

	if (!len_bytes || len_bytes > sizeof buffer / 2 || weft__event_store_init(&store, 1 << 20) < 0)
		return 0;
	load(&store, data, len_bytes);
	read_store(&store, data, len_bytes);
	weft__event_store_fini(&store);
	parse_cursor(data, len_bytes);
	apply_rules(data, len_bytes);
	return 0;
}
