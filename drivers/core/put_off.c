/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What peers have said that say "not now".
 */
#include "core/put_off.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>

/* What one peer has said to one port, without anything else in between. */
struct put_off {
	struct weft_list link;
	const void *port;
	uint64_t since_ns, last_ns;
	bool said;
	char to[];
};

static void forget(struct put_off *put_off)
{
	weft_list_remove(&put_off->link);
	free(put_off);
}

static struct put_off *find(const struct weft__put_offs *offs, const void *port, const char *to)
{
	WEFT_LIST_FOR_EACH(at, &offs->peers) {
		struct put_off *put_off = WEFT_CONTAINER_OF(at, struct put_off, link);

		if (put_off->port == port && strcmp(put_off->to, to) == 0)
			return put_off;
	}
	return NULL;
}

/* Those that have not answered for a while. */
static void forget_old(struct weft__put_offs *offs, uint64_t now_ns)
{
	WEFT_LIST_FOR_EACH(at, &offs->peers) {
		struct put_off *put_off = WEFT_CONTAINER_OF(at, struct put_off, link);

		if (now_ns - put_off->last_ns > WEFT__PUT_OFF_GAP_NS)
			forget(put_off);
	}
}

static struct put_off *make(struct weft__put_offs *offs, const void *port, const char *to, uint64_t now_ns)
{
	size_t to_bytes = strlen(to) + 1;
	struct put_off *put_off = calloc(1, sizeof *put_off + to_bytes);

	if (!put_off)
		return NULL;
	put_off->port = port;
	put_off->since_ns = now_ns;
	memcpy(put_off->to, to, to_bytes);
	weft_list_push_back(&offs->peers, &put_off->link);
	return put_off;
}

void weft__put_offs_init(struct weft__put_offs *offs, const char *driver, struct weft_worker *runner,
			 uint64_t connect_timeout_ns)
{
	offs->driver = driver;
	offs->runner = runner;
	offs->limit_ns = connect_timeout_ns > WEFT__PUT_OFF_NS ? connect_timeout_ns : WEFT__PUT_OFF_NS;
	weft_list_init(&offs->peers);
}

int weft__put_off(struct weft__put_offs *offs, const void *port, const char *to, int error)
{
	uint64_t now_ns = weft_clock_now(weft_worker_clock(offs->runner));
	struct put_off *put_off;

	forget_old(offs, now_ns);
	put_off = find(offs, port, to);
	if (error != -WEFT_EBUSY && error != -WEFT_EAGAIN) {
		if (put_off)
			forget(put_off);
		return error;
	}
	if (!put_off)
		put_off = make(offs, port, to, now_ns);
	if (!put_off)
		return error;
	put_off->last_ns = now_ns;
	if (now_ns - put_off->since_ns < offs->limit_ns)
		return error;
	if (!put_off->said)
		weft_log(
			WEFT_LOG_WARN, offs->driver,
			"node %s defers connections error %s seconds %u action senders that do not wait fail: find out "
			"what it does",
			to, weft_error_name(error), (unsigned int)(offs->limit_ns / 1000000000));
	put_off->said = true;
	return -WEFT_ETIMEDOUT;
}

void weft__put_offs_drop(struct weft__put_offs *offs, const void *port)
{
	WEFT_LIST_FOR_EACH(at, &offs->peers) {
		struct put_off *put_off = WEFT_CONTAINER_OF(at, struct put_off, link);

		if (!port || put_off->port == port)
			forget(put_off);
	}
}
