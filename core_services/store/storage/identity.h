/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file that says whose a directory is.
 */
#ifndef WEFT_STORAGE_IDENTITY_H
#define WEFT_STORAGE_IDENTITY_H

#include "storage/directory.h"
#include "storage/storage.h"

#define IDENTITY_NAME "identity"

/* Sets the directory's salt too. -WEFT_ENOENT, -WEFT_EIO, -WEFT_EVERSION. */
int weft__identity_read(struct directory *dir, struct storage_identity *out);
/* Aside, and renamed. */
int weft__identity_write(const struct directory *dir, const struct storage_identity *identity);
/* -WEFT_ENOENT, for who needs one. */
int weft__identity_missing(const struct directory *dir);

#endif
