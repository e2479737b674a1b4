/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves a backup: a snapshot of the state, one block per request. The state can be saved only once at a time, so backups,
 * Raft's snapshots and those for mirrors take turns.
 */
#include "runner/front/front_private.h"

#include <weft/log.h>

#define BLOCK_BYTES (2 * (size_t)CHUNK_MAX_BYTES - sizeof(struct frame))
#define STALLED_NS (30000 * FRONT_MS)

void weft__backup_end(struct guest *guest)
{
	struct backup *backup = &guest->front->backup;

	if (backup->guest != guest)
		return;
	weft__state_save_end(backup->state);
	*backup = (struct backup){0};
}

void weft__front_cancel_backup(struct front *front, const char *why)
{
	if (!front->backup.guest)
		return;
	weft_log(WEFT_LOG_WARN, "front", "cancelled the backup of pid %d: %s", front->backup.guest->who.pid, why);
	weft__backup_end(front->backup.guest);
}

void weft__backup_check(struct front *front, uint64_t now_ns)
{
	if (front->backup.guest && now_ns > front->backup.asked_ns + STALLED_NS)
		weft__front_cancel_backup(front, "it has read nothing for 30 s");
}

static int begin(struct guest *guest, uint64_t floor)
{
	struct front *front = guest->front;
	struct state *state = front_state(front);
	int rc = weft__guest_authorize_backup(guest);

	if (rc < 0)
		return rc;
	if (!front->group)
		return -WEFT_ESTALE;
	weft__backup_end(guest);
	if (weft__state_is_saving(state) || weft__state_revision(state) < floor)
		return -WEFT_EAGAIN;
	rc = weft__state_save_begin(state);
	if (rc < 0)
		return rc;
	weft__state_save_without_nonces(state);
	front->backup = (struct backup){.guest = guest, .state = state};
	return 0;
}

static void send_block(struct guest *guest, uint64_t number)
{
	struct front *front = guest->front;
	void *block = weft__scratch_take(&front->scratch, BLOCK_BYTES);
	size_t len_bytes = weft__state_save_next(front->backup.state, block, BLOCK_BYTES);

	front->backup.next_block++;
	front->backup.asked_ns = weft_worker_now(front->worker);
	weft__frames_put(&guest->outbox, (struct frame){FRAME_ANSWER, 0, (uint32_t)len_bytes, number}, block);
	guest_stir(guest);
	if (!len_bytes)
		weft__backup_end(guest);
}

int weft__guest_backup(struct guest *guest, const struct frame *frame, const uint8_t *body)
{
	struct front *front = guest->front;
	Pb__Backup *request = pb__backup__unpack(weft__scratch_reset(&front->scratch), frame->len_bytes, body);
	int rc;

	if (!request)
		return -WEFT_EPROTO;
	rc = request->block ? 0 : begin(guest, request->floor);
	if (rc == 0 && (front->backup.guest != guest || request->block != front->backup.next_block)) {
		weft__backup_end(guest);
		rc = -WEFT_ECANCELED;
	}
	weft__scratch_reset(&front->scratch);
	if (rc == 0)
		send_block(guest, frame->number);
	else if (rc == -WEFT_EACCES)
		guest_deny(guest, FRAME_ANSWER, frame->number);
	else
		guest_say(guest, FRAME_ANSWER, rc, frame->number);
	return 0;
}
