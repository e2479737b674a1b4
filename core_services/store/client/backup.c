/* SPDX-License-Identifier: Apache-2.0 */
/* Fetches a backup from the connection's member, with a few requests in flight, and writes each block as it arrives. */
#include "client/control_private.h"
#include "state/snapshot.h"
#include "storage/backup_file.h"

#include <stdatomic.h>
#include <stdio.h>
#include <time.h>
#include <weft/raft.h>

#define WINDOW 4u
#define CANCEL_BLOCK UINT64_MAX

struct download {
	struct weft_control *control;
	struct backup_file file;
	uint64_t timeout_ns;
	uint64_t requested, received; /* blocks */
	unsigned int in_flight;
	struct client_wait outcome; /* over before the remaining requests have been answered */
	struct client_wait drained;
};

static answer_fn on_block;

static uint64_t deadline_of(const struct download *download)
{
	uint64_t deadline_ns;

	return __builtin_add_overflow(weft_clock_now(weft_clock_real()), download->timeout_ns, &deadline_ns)
		       ? WEFT_NEVER
		       : deadline_ns;
}

static int request_block(struct download *download, uint64_t block)
{
	Pb__Backup request = PB__BACKUP__INIT;
	uint8_t *body;
	int rc;

	request.block = block;
	request.floor = atomic_load_explicit(&download->control->views.floor, memory_order_relaxed);
	rc = weft__call_start(download->control, FRAME_BACKUP, pb__backup__get_packed_size(&request),
			      deadline_of(download), on_block, (struct client_then){.user = download}, &body);
	if (rc < 0)
		return rc;
	pb__backup__pack(&request, body);
	download->in_flight++;
	return 0;
}

/* The snapshot's first record has its revision. */
static int write_header(struct download *download, const struct call_reply *first)
{
	struct weft_backup_info *info = &download->file.info;
	struct saved_state state;
	struct timespec now;

	if (first->len_bytes < sizeof(struct saved_head) + sizeof state)
		return weft__control_explain(download->control, -WEFT_EPROTO);
	memcpy(&state, first->data + sizeof(struct saved_head), sizeof state);
	clock_gettime(CLOCK_REALTIME, &now);
	info->revision = state.revision;
	info->wall_ns = (uint64_t)now.tv_sec * 1000 * CLIENT_MS + (uint64_t)now.tv_nsec;
	snprintf(info->cluster, sizeof info->cluster, "%s", download->control->doors.cluster);
	return weft__backup_write_header(&download->file);
}

static int take_block(struct download *download, const struct call_reply *reply)
{
	struct weft_control *control = download->control;
	int rc = reply->status;

	if (rc == -WEFT_EVERSION)
		return weft_set_error(rc, "the member's version of weft cannot take backups: upgrade it");
	if (rc == -WEFT_ECANCELED)
		return weft_set_error(rc, "the member has restarted or cancelled the backup: see its log, and retry");
	if (rc == 0 && reply->len_bytes > BACKUP_BLOCK_MAX_BYTES)
		return weft__control_explain(control, -WEFT_EPROTO);
	if (rc == 0 && !download->received++)
		rc = write_header(download, reply);
	rc = rc ?: weft__backup_write_block(&download->file, reply->data, reply->len_bytes);
	/* Time spent on a slow disk or pipe is not the member's. */
	WEFT_LIST_FOR_EACH(at, &control->calls.out) {
		struct client_call *call = WEFT_CONTAINER_OF(at, struct client_call, link);

		if (call->kind == FRAME_BACKUP)
			call->deadline_ns = deadline_of(download);
	}
	while (rc == 0 && reply->len_bytes && download->in_flight < WINDOW)
		rc = request_block(download, download->requested++);
	return rc;
}

static void on_block(const struct call_reply *reply, const struct client_then *then)
{
	struct download *download = then->user;

	download->in_flight--;
	if (!download->outcome.over) {
		int rc = take_block(download, reply);

		if (rc < 0 || !reply->len_bytes)
			weft__client_wait_end(rc, &download->outcome);
		if (rc < 0 && reply->status == 0)
			(void)request_block(download, CANCEL_BLOCK);
	}
	download->drained.over = download->outcome.over && !download->in_flight;
	download->control->is_downloading = !download->outcome.over;
}

int weft_raft_backup(struct weft_control *control, int fd, uint64_t timeout_ns, struct weft_backup_info *out)
{
	struct download download = {.control = control, .file.fd = fd, .timeout_ns = timeout_ns};
	int rc = weft__client_wait_begin(control, &download.outcome);

	rc = rc ?: request_block(&download, download.requested++);
	rc = rc ?: weft__client_wait(control, &download.drained) ?: weft__client_wait(control, &download.outcome);
	if (rc == 0 && out)
		*out = download.file.info;
	return rc;
}
