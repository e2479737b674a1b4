/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/replication/state_file.h"

#include <fcntl.h>

#define STATE_MAGIC 0x50544657u /* "WFTP" */

union state_sector {
	struct state_record {
		struct stamp stamp;
		uint64_t salt, form;
		struct replica_log replica;
	} record;
	char bytes[512];
};

_Static_assert(sizeof(struct state_record) == 480, "the format");

int weft__state_file_load(struct state_file *state, const struct recording *log, uint64_t recording)
{
	union state_sector sectors[2];
	int rc;

	if (log->version < RECORDING_VERSION)
		return 0;
	rc = weft__file_open(&state->file, O_RDWR) ?: weft__file_read(&state->file, sectors, sizeof sectors, 0);
	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	if (recording != log->recording) /* a private log cannot rejoin, so a mistyped name must not make it one */
		return rc < 0 ? 0
			      : weft_set_error(
					WEFT_ECONFLICT,
					"%s belongs to a named recording: give that name, or delete its file `replica` to detach it for good",
					log->dir.path);
	for (size_t i = 0; rc == 0 && i < 2; i++) {
		struct state_record *record = &sectors[i].record;

		if (weft__stamp_check(record, sizeof *record, STATE_MAGIC, sizeof *record) < 0 ||
		    record->salt != log->dir.salt || record->form < LOG_FROZEN || record->form > LOG_REPLICATED ||
		    record->replica.commit >= INT64_MAX)
			continue;
		state->form = (enum log_form)record->form;
		state->saved = record->replica;
		return 0;
	}
	return weft_set_error(
		WEFT_EPROTO,
		"%s/replica is missing or damaged: start the recorder in an empty directory, or without that file and a name to replay this one",
		log->dir.path);
}

int weft__state_file_save(struct state_file *state, struct recording *log, enum log_form form,
			  const struct replica_log *replica, bool syncs)
{
	union state_sector sectors[2] = {{.bytes = ""}};
	int rc = state->file.fd < 0 ? weft__file_open(&state->file, O_RDWR | O_CREAT) ?: weft__directory_sync(&log->dir)
				    : 0;

	sectors[0].record = (struct state_record){.salt = log->dir.salt, .form = form, .replica = *replica};
	weft__stamp_set(&sectors[0].record, STATE_MAGIC, sizeof sectors[0].record);
	sectors[1] = sectors[0];
	rc = rc ?: weft__file_write(&state->file, sectors, sizeof sectors, 0);
	if (rc == 0 && syncs)
		rc = weft__file_sync(&state->file)
			     ?: weft__recording_save_version(log, log->recording, RECORDING_VERSION);
	if (rc == 0) {
		state->form = form;
		state->saved = *replica;
	}
	return rc;
}
