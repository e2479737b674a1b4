/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists and history: page after page, all at the revision of the first.
 */
#include "client/control_private.h"

#include <stdatomic.h>
#include <stdlib.h>

struct client_scan_state {
	struct weft_control *control;
	struct client_scan wanted;
	uint64_t deadline_ns;
	Pb__Scan next;
	uint8_t prefix[KEY_MAX_BYTES], after[KEY_MAX_BYTES];
};

static answer_fn on_page;

static int ask(struct client_scan_state *scan)
{
	uint8_t *body;
	int rc;

	scan->next.floor = atomic_load_explicit(&scan->control->views.floor, memory_order_relaxed);
	rc = weft__call_start(scan->control, FRAME_SCAN, pb__scan__get_packed_size(&scan->next), scan->deadline_ns,
			      on_page, (struct client_then){.user = scan}, &body);
	if (rc == 0)
		pb__scan__pack(&scan->next, body);
	return rc;
}

static void end(struct client_scan_state *scan, int status)
{
	scan->wanted.end(status, scan->next.as_of, scan->wanted.user);
	free(scan);
}

static void go_on(int status, void *scan)
{
	if (status == 0)
		status = ask(scan);
	if (status != 0)
		end(scan, status);
}

static int take_page(struct client_scan_state *scan, const Pb__Page *page)
{
	int rc = 0;

	weft__views_advance(&scan->control->views, page->as_of);
	scan->next.as_of = page->as_of;
	scan->next.stale = true; /* a revision does not age */
	scan->next.from = page->from;
	scan->next.skip = page->skip;
	if (page->after.len > KEY_MAX_BYTES)
		return weft__control_explain(scan->control, -WEFT_EPROTO);
	if (page->after.len)
		scan->next.after = (ProtobufCBinaryData){page->after.len,
							 memcpy(scan->after, page->after.data, page->after.len)};
	for (size_t i = 0; rc == 0 && i < page->n_changes; i++) {
		struct key key = {page->changes[i]->key, strlen(page->changes[i]->key)};

		if (key.len_bytes > KEY_MAX_BYTES || !key_has_prefix(key, scan->wanted.prefix))
			return weft__control_explain(scan->control, -WEFT_EPROTO);
		rc = scan->wanted.each(page->changes[i], page->as_of, scan->wanted.user);
	}
	return rc;
}

static void on_page(const struct call_reply *answer, const struct client_then *then)
{
	struct client_scan_state *scan = then->user;
	Pb__Page *page;

	if (answer->status < 0) {
		end(scan, answer->status);
		return;
	}
	page = pb__page__unpack(weft__scratch_reset(&scan->control->unpacked), answer->len_bytes, answer->data);
	if (!page)
		end(scan, weft__control_explain(scan->control, -WEFT_EPROTO));
	else if (page->more)
		go_on(take_page(scan, page), scan);
	else
		end(scan, take_page(scan, page));
}

int weft__client_scan(struct weft_control *control, const struct client_scan *wanted, uint64_t deadline_ns)
{
	struct client_scan_state *scan = malloc(sizeof *scan);
	int rc;

	if (!scan)
		return weft_set_error(WEFT_ENOMEM, "no memory for a list");
	scan->control = control;
	scan->wanted = *wanted;
	scan->wanted.prefix.data = memcpy(scan->prefix, wanted->prefix.data, wanted->prefix.len_bytes);
	scan->deadline_ns = deadline_ns;
	pb__scan__init(&scan->next);
	scan->next.prefix = (ProtobufCBinaryData){wanted->prefix.len_bytes, scan->prefix};
	scan->next.history = wanted->history;
	scan->next.sizes_only = wanted->sizes_only;
	scan->next.stale = wanted->how != WEFT_CONFIG_LOCAL;
	if (wanted->history)
		scan->next.from = wanted->revision;
	else
		scan->next.as_of = wanted->revision;
	rc = wanted->how == WEFT_CONFIG_LINEARIZABLE ? weft_control_sync_async(control, deadline_ns, go_on, scan)
						     : ask(scan);
	if (rc < 0)
		free(scan);
	return rc;
}
