/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffers that a peer reads. Each has a window of its own, which is opened with the frame that tells of it, lets nobody but
 * this peer read and nobody write, and is closed by the peer's device with the word that it is done. From then on the buffer
 * is ours again: nothing that the peer does can reach it.
 *
 * A peer that is trusted is told the key of the whole segment instead, and its word is taken that it is done. The same goes for
 * any peer that is lent a part of a read-only region (region.c).
 */
#include "verbs/verbs.h"

#include <stdlib.h>
#include <weft/errors.h>
#include <weft/log.h>

#define NONE UINT16_MAX

/* ---- windows ---- */

void weft__verbs_windows_make(struct verbs_path *path)
{
	struct verbs_lent *lent;

	if (atomic_load_explicit(&path->lent, memory_order_relaxed))
		return;
	lent = calloc(VERBS_LOANS, sizeof *lent);
	for (unsigned int i = 0; lent && i < VERBS_LOANS; i++) {
		lent[i].next_free = i + 1 < VERBS_LOANS ? (uint16_t)(i + 1) : NONE;
		if (path->mine.no_windows)
			continue;
		lent[i].window = ibv_alloc_mw(path->device->domain, IBV_MW_TYPE_2);
		if (lent[i].window)
			continue;
		weft__verbs_error("no memory window");
		weft_log(WEFT_LOG_ERROR, "verbs", "path without windows why %s", weft_last_error());
		while (i--)
			ibv_dealloc_mw(lent[i].window);
		free(lent);
		lent = NULL;
		break;
	}
	if (!lent) {
		weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_DIED);
		return;
	}
	/* release: pairs with the acquire of weft__verbs_lend. */
	atomic_store_explicit(&path->lent, lent, memory_order_release);
}

/* Before the queue pair goes, which else waits for them for a minute on some devices. */
void weft__verbs_windows_close(struct verbs_path *path)
{
	struct verbs_lent *lent = atomic_load_explicit(&path->lent, memory_order_relaxed);

	for (unsigned int i = 0; lent && i < VERBS_LOANS && lent[i].window; i++) {
		ibv_dealloc_mw(lent[i].window);
		lent[i].window = NULL;
	}
}

int weft__verbs_share(struct weft_path *base, uint32_t segment_id)
{
	struct verbs_path *path = weft__verbs_path_of(base);

	WEFT_DASSERT(weft_worker_is_owner(path->port->worker));
	if (path->state != VERBS_UP)
		return 0;
	if (!atomic_load_explicit(&path->lent, memory_order_relaxed))
		weft_work_post(path->device->opts.runner, &path->to_runner, VERBS_TELL_WINDOWS);
	if (segment_id < WEFT_BUF_FIRST_REGION)
		(void)weft__verbs_region(path, segment_id);
	return 0;
}

/* ---- loans ---- */

static void open_window(struct verbs_path *path, struct verbs_lent *lent, struct ibv_mr *region,
			const struct weft_tx_frame *frame)
{
	struct ibv_send_wr *request = weft__verbs_request(path, VERBS_REQUEST_SEND, VERBS_NO_SLOT,
							  path->device->is_software);

	lent->key = ibv_inc_rkey(lent->window->rkey);
	request->opcode = IBV_WR_BIND_MW;
	request->bind_mw.mw = lent->window;
	request->bind_mw.rkey = lent->key;
	request->bind_mw.bind_info = (struct ibv_mw_bind_info){
		.mr = region,
		.addr = (uintptr_t)frame->loan->data + frame->loan_offset_bytes,
		/* Some devices have no empty ones; the peer reads nothing of it then. */
		.length = frame->loan_len_bytes ? frame->loan_len_bytes : 1,
		/* Not zero-based: then Linux 6.1's software device does not find what it has to send again. */
		.mw_access_flags = IBV_ACCESS_REMOTE_READ,
	};
	path->port->batch.opened[path->port->batch.count - 1] = lent;
}

int weft__verbs_lend(struct verbs_path *path, const struct weft_tx_frame *frame, struct verbs_lend *out)
{
	struct verbs_port *port = path->port;
	/* acquire: pairs with the release of weft__verbs_windows_make. */
	struct verbs_lent *all = atomic_load_explicit(&path->lent, memory_order_acquire), *lent;
	const struct verbs_region *own = weft__verbs_region_of(&path->device->application, frame->loan);
	struct ibv_mr *region = own ? own->send : weft__verbs_region(path, frame->loan->segment_id);
	bool has_window = own ? own->has_windows : !path->mine.no_windows;
	uint64_t quota_bytes = port->loan_quota_bytes;

	if (!all || !region)
		return -WEFT_ENXIO;
	if (quota_bytes && path->lent_count && path->lent_bytes + frame->loan_len_bytes > quota_bytes) {
		port->stats.quota++;
		return -WEFT_EQUOTA;
	}
	if (path->lent_count == VERBS_LOANS || (frame->cookie && port->cookies_out == VERBS_COOKIES_MAX)) {
		port->stats.full++;
		return -WEFT_EAGAIN;
	}
	if (has_window && path->device->is_software && path->posted != path->retired) {
		if (path->unsignalled) /* whose end would never be told */
			weft__verbs_say(path, VERBS_NOTHING, 0, 0);
		return -WEFT_EAGAIN;
	}
	WEFT_DASSERT(path->lent_free < VERBS_LOANS && !all[path->lent_free].buf);
	lent = &all[path->lent_free];
	lent->id = (uint32_t)lent->generation << 16 | path->lent_free;
	if (!has_window && !path->mine.no_windows)
		lent->id |= VERBS_LOAN_NO_WINDOW;
	*out = (struct verbs_lend){.loan = lent->id, .len_bytes = frame->loan_len_bytes};
	path->lent_free = lent->next_free;
	if (has_window)
		open_window(path, lent, region, frame);
	else
		lent->key = region->rkey;
	out->key = lent->key;
	out->address = (uintptr_t)frame->loan->data + frame->loan_offset_bytes + (own ? own->address_shift : 0);
	lent->buf = frame->loan;
	lent->cookie = frame->cookie;
	lent->len_bytes = frame->loan_len_bytes;
	weft_buf_ref(frame->loan);
	path->lent_count++;
	path->lent_bytes += frame->loan_len_bytes;
	port->cookies_out += frame->cookie != 0;
	port->stats.loans_out++;
	return 0;
}

static void release_loan(struct verbs_path *path, struct verbs_lent *all, uint16_t index)
{
	struct verbs_port *port = path->port;
	struct verbs_lent *lent = &all[index];

	WEFT_DASSERT(lent->buf && path->lent_count > 0 && path->lent_bytes >= lent->len_bytes);
	WEFT_DASSERT(!lent->cookie || port->returned_count < port->cookies_out);
	weft_buf_put(lent->buf);
	lent->buf = NULL;
	lent->generation++;
	lent->next_free = path->lent_free;
	path->lent_free = index;
	path->lent_count--;
	path->lent_bytes -= lent->len_bytes;
	port->stats.loans_out--;
	if (lent->cookie) /* else nobody would come for it */
		port->returned[(port->returned_first + port->returned_count++) % VERBS_COOKIES_MAX] = lent->cookie;
}

bool weft__verbs_lent_done(struct verbs_path *path, uint64_t loan, uint32_t key)
{
	struct verbs_lent *all = atomic_load_explicit(&path->lent, memory_order_relaxed);
	uint16_t index = (uint16_t)(loan & ~VERBS_LOAN_NO_WINDOW);
	bool has_window = !path->mine.no_windows && !(loan & VERBS_LOAN_NO_WINDOW);

	if (!all || index >= VERBS_LOANS || !all[index].buf || loan != all[index].id ||
	    (has_window && key != all[index].key)) {
		path->port->stats.bad_releases++;
		return false;
	}
	release_loan(path, all, index);
	return true;
}

void weft__verbs_lent_release_all(struct verbs_path *path)
{
	struct verbs_lent *all = atomic_load_explicit(&path->lent, memory_order_relaxed);

	for (uint16_t i = 0; all && i < VERBS_LOANS; i++)
		if (all[i].buf)
			release_loan(path, all, i);
	WEFT_DASSERT(!path->lent_count && !path->lent_bytes);
}

unsigned int weft__verbs_reap(struct weft_port *base, uint64_t *cookies, unsigned int max)
{
	struct verbs_port *port = weft__verbs_port_of(base);
	unsigned int count = 0;

	WEFT_DASSERT(weft_worker_is_owner(port->worker));
	WEFT_DASSERT(port->returned_count <= port->cookies_out);
	weft__verbs_harvest(port);
	weft__verbs_report_changes(port);
	weft__verbs_retry_starved(port);
	weft__verbs_ring(port);
	while (count < max && port->returned_count) {
		cookies[count++] = port->returned[port->returned_first];
		port->returned_first = (port->returned_first + 1) % VERBS_COOKIES_MAX;
		port->returned_count--;
		port->cookies_out--;
	}
	return count;
}
