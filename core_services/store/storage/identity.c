/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file that says whose a directory is.
 */
#include "storage/identity.h"
#include "storage/format.h"

#include <fcntl.h>
#include <string.h>
#include <weft/errors.h>

int weft__identity_read(struct directory *dir, struct storage_identity *out)
{
	struct file file = {dir, -1, IDENTITY_NAME};
	union {
		struct identity_head head;
		char of_any_version[WAL_BLOCK_BYTES];
	} in;
	int rc = weft__file_open(&file, O_RDONLY);

	if (rc < 0)
		return rc;
	rc = weft__file_read(&file, &in, sizeof in, 0);
	weft__file_close(&file);
	if (rc < 0)
		return rc;
	rc = weft__stamp_check(&in, sizeof in, IDENTITY_MAGIC, sizeof in.head);
	if (rc < 0)
		return weft__file_bad_head(&file, rc);
	*out = (struct storage_identity){.id = in.head.id, .group = in.head.group};
	memcpy(out->name, in.head.name, RAFT_NAME_MAX);
	memcpy(out->cluster, in.head.cluster, RAFT_NAME_MAX);
	dir->salt = in.head.salt;
	return 0;
}

int weft__identity_write(const struct directory *dir, const struct storage_identity *identity)
{
	struct identity_head head = {.salt = dir->salt, .id = identity->id, .group = identity->group};
	struct file file = {dir, -1, IDENTITY_NAME ".draft"};
	int rc;

	memcpy(head.name, identity->name, strnlen(identity->name, RAFT_NAME_MAX));
	memcpy(head.cluster, identity->cluster, strnlen(identity->cluster, RAFT_NAME_MAX));
	weft__stamp_set(&head, IDENTITY_MAGIC, sizeof head);
	weft__file_remove(&file); /* one that has failed is not used again */
	rc = weft__file_open(&file, O_WRONLY | O_CREAT | O_EXCL);
	if (rc == 0)
		rc = weft__file_write(&file, &head, sizeof head, 0);
	if (rc == 0)
		rc = weft__file_publish(&file, IDENTITY_NAME);
	weft__file_close(&file);
	return rc;
}

int weft__identity_missing(const struct directory *dir)
{
	return weft_set_error(WEFT_ENOENT,
			      "%s has no identity: name the data directory of a member that has joined a cluster",
			      dir->path);
}
