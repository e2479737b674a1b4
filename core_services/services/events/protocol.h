/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages between a program and its weftd, and between two weftd. All are little-endian, and begin with struct events_header.
 *
 *   kind    sent as   body                  reply
 *   EMIT    message   records
 *   FLUSH   request                         int32 status, then the text of an error
 *   HOSTS   request                         the roster's names, each with a zero byte
 *   READ    request   struct events_read    PAGE: struct events_page, then records
 *
 * A READ of another host travels over the overlay, and so does its PAGE. The host that is read keeps nothing between pages.
 */
#ifndef WEFT_EVENTS_PROTOCOL_H
#define WEFT_EVENTS_PROTOCOL_H

#include "events/record.h"

#include <sys/param.h>
#include <weft/overlay.h>
#include <weft_internal/daemon_client.h>

#define EVENTS_VERSION 1
#define EVENTS_PAGE_MAX WEFT_OVERLAY_MESSAGE_MAX
#define EVENTS_MS UINT64_C(1000000)
#define EVENTS_WAIT_NS (2000 * EVENTS_MS) /* for which a READ waits for a matching event */
#define EVENTS_WAITS_MAX 16u
#define EVENTS_READ_TIMEOUT_NS (EVENTS_WAIT_NS + 4000 * EVENTS_MS)

enum events_kind { EVENTS_EMIT = 1, EVENTS_FLUSH, EVENTS_HOSTS, EVENTS_READ, EVENTS_PAGE };

/* An entry in the reply to HOSTS: the overlay lacks the next host. Programs up to 0.4.0 skip it as an invalid name. */
#define EVENTS_HOST_ABSENT "?"

#define EVENTS_AFTER_IS_TIME 1 /* the status of a READ whose `after` is a time by the wall clock */
#define EVENTS_FLUSH_SYNC 1    /* the status of a FLUSH that waits for a disk sync; weftd up to 0.4.0 ignores it */

struct events_header {
	uint16_t version, kind;
	int32_t status;  /* of a PAGE: why that host cannot be read */
	uint64_t cookie; /* of EMIT and FLUSH: tells the handle. Between hosts: pairs a PAGE with its READ */
};

#define EVENTS_MESSAGE_MAX (sizeof(struct events_header) + WEFT_EVENT_BATCH_MAX)

/* Unused parents are not sent. */
struct events_read {
	struct events_header header;
	uint64_t host;     /* its overlay id */
	uint64_t after;    /* a position; 0: from the oldest */
	uint32_t last;     /* not 0: skip what is certainly not among the latest so many matches */
	uint32_t may_wait; /* so many times EVENTS_WAIT_NS; a host of version 0.2.0 waits at most once */
	struct event_filter filter;
};

struct events_page {
	struct events_header header;
	uint64_t after, next; /* the page has the matches after the first position, up to and with the second */
	uint64_t end;         /* the store's last position */
	uint64_t restarted;   /* where the store last began without all that it had */
	uint64_t dropped[EVENT_CLASSES]; /* the last position at which a match may have been dropped */
};

static inline size_t events_read_size(const struct events_read *read)
{
	return offsetof(struct events_read, filter.parents) + read->filter.parent_count * sizeof(uint64_t);
}

/* What a read may wait beyond EVENTS_WAIT_NS. */
static inline uint64_t events_extra_wait_ns(const struct events_read *read)
{
	return read->may_wait ? (MIN(read->may_wait, EVENTS_WAITS_MAX) - 1) * EVENTS_WAIT_NS : 0;
}

/* Copies untrusted bytes and checks the copy. */
bool weft__events_read_decode(const void *data, size_t len_bytes, struct events_read *out);
/* Checks a whole page, with its records, which must not change. */
bool weft__events_page_is_valid(const struct events_page *page, size_t len_bytes);

extern const struct daemon_channel_spec weft__events_channel;

#endif
