/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes files of version 1, to test their reader.
 */
#ifndef WEFT_TESTS_CRDT_FILE_V1_H
#define WEFT_TESTS_CRDT_FILE_V1_H

#include "crdt/file.h"

/* Turns the records into frames. offset is 0, or the end of the frames that the file has. */
void seal_as_version_1(struct crdt_frame *frame, uint64_t offset);

#endif
