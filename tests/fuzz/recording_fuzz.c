/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes may lie in a recorder's segments, and a replay may ask for any position. The log opens, and every fetch reaches its end.
 *
 * An input is 3 bytes for the position, and pieces: flags, a length, and the bytes. Flag 1 starts a segment, 2 writes the bytes
 * as they are instead of as a block, and 4 writes them over the start of the segment.
 */
#include "fuzz.h"
#include "replay/batch.h"
#include "replay/clock.h"

#include <sys/param.h>
#include <unistd.h>
#include <weft/log.h>

static int add_to_index(const struct recording_block *block, void *user)
{
	struct recorder_batch *batch = user;
	struct replay_input in = block->records;
	struct replay_record record;

	while (weft__replay_decode(&in, &record))
		WEFT_ASSERT(weft__batch_recover(batch, &record, block->position) == 0);
	return weft__latest_add(&batch->source->latest, &batch->source->log, block);
}

static void lay_out(struct recording *log, const char *data, const char *end)
{
	for (uint64_t time_ns = 1; end - data >= 2; time_ns++) {
		struct replay_input piece = {data + 2, MIN((size_t)(uint8_t)data[1], (size_t)(end - data - 2))};
		struct recording_block block;
		uint64_t size_bytes;

		if (data[0] & 6 && log->count)
			WEFT_ASSERT(weft__file_size(&log->writing.file, &size_bytes) == 0 &&
				    weft__file_write(&log->writing.file, piece.next, piece.left_bytes,
						     data[0] & 4 ? 0 : size_bytes) == 0);
		else
			WEFT_ASSERT(weft__recording_append(log, piece, time_ns, data[0] & 1, &block) == 0);
		data = piece.next + piece.left_bytes;
	}
}

static void fetch_all(struct replay_source *source, struct replay_request request)
{
	struct replay_position position = weft__fetch_start(&source->log, &request);

	for (; position.place.block != source->log.end; request.query.position = position) {
		struct replay_record message;
		struct replay_buffer out = {0};
		struct replay_place after;
		struct replay_input in;

		WEFT_ASSERT(weft__fetch(source, &request, &position, &out) == 0);
		for (in = (struct replay_input){out.data, out.len_bytes}; in.left_bytes;)
			WEFT_ASSERT(weft__replay_decode_entry(&in, &after, &message));
		free(out.data);
	}
}

static void ignore(enum weft_log_level level, const char *component, const char *line, void *user)
{
	(void)level, (void)component, (void)line, (void)user;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	char path[] = "/dev/shm/weft-recording-fuzz-XXXXXX";
	struct replay_request request = {.query.pattern = ">", .flags = REPLAY_NOTES};
	struct replay_source source = {0};
	struct recorder_batch batch = {.source = &source};
	struct recording *log = &source.log;

	if (len_bytes < 3)
		return 0;
	weft_log_set_sink(ignore, WEFT_LOG_ERROR, NULL);
	weft__latest_init(&source.latest, 0);
	weft__gaps_init(&source.gaps);
	weft__sequences_init(&batch.publishers);
	WEFT_ASSERT(mkdtemp(path) && weft__recording_open(log, path) == 0 &&
		    weft__recording_save_identity(log, 1) == 0);
	lay_out(log, (const char *)data + 3, (const char *)data + len_bytes);
	weft__recording_close(log);
	WEFT_ASSERT(weft__recording_open(log, path) == 0 && weft__recording_recover(log, add_to_index, &batch) == 0);
	weft__recorder_clock_correct(&(struct recorder_clock){.epoch.boot = 1}, log);
	fetch_all(&source, request);
	request.query.position = (struct replay_position){log->id,
							  {data[0], data[1]},
							  data[2] & 1 ? UINT64_MAX >> (data[2] & 62) : 0,
							  data[2] >> 6};
	fetch_all(&source, request);
	weft__directory_remove(&log->dir, FILE_SEGMENT, 0, UINT64_MAX);
	unlinkat(log->dir.fd, "identity", 0);
	unlinkat(log->dir.fd, "log.seal", 0);
	unlinkat(log->dir.fd, LOCK_NAME, 0);
	weft__recording_close(log);
	weft__latest_fini(&source.latest);
	weft__gaps_fini(&source.gaps);
	weft__sequences_fini(&batch.publishers);
	WEFT_ASSERT(rmdir(path) == 0);
	return 0;
}
