/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What pinning and removing a directory's manifest do to its parts. Versions of a directory share parts, so each owner of a part
 * counts the pinned directories that list it. A part that is itself a manifest is treated as plain content.
 */
#include "common/directory.h"
#include "holder/holder.h"

/* Valid until the blob is moved. Any other blob has no parts. */
static struct directory_manifest manifest_of(const struct cache_blob *blob)
{
	struct directory_manifest manifest = {0};

	if (blob->is_directory)
		(void)weft__directory_parse(blob->file->data + blob->offset, blob->size_bytes, &manifest);
	return manifest;
}

/* NULL unless uid may read it. */
static struct cache_blob *find_part(struct weft_cache_holder *holder, const struct directory_manifest *manifest,
				    uint32_t index, uint32_t uid)
{
	struct directory_part part = weft__directory_part(manifest, index);
	struct cache_blob *blob = weft__blob_find(holder, &part.id);

	return blob && weft__blob_grantor(blob, uid) ? blob : NULL;
}

bool weft__parts_are_present(const struct cache_blob *directory, uint32_t uid)
{
	struct directory_manifest manifest = manifest_of(directory);

	for (uint32_t i = 0; i < manifest.part_count; i++) {
		const struct cache_blob *part = find_part(directory->file->holder, &manifest, i, uid);

		if (!part || part->integrity == BLOB_DAMAGED)
			return false;
	}
	return true;
}

int weft__blob_visit(struct cache_blob *blob, int (*visit)(struct cache_blob *blob, void *user), void *user)
{
	struct directory_manifest manifest = manifest_of(blob);
	int rc = visit(blob, user);

	for (uint32_t i = 0; rc == 0 && i < manifest.part_count; i++) {
		struct directory_part listed = weft__directory_part(&manifest, i);
		struct cache_blob *part = weft__blob_find(blob->file->holder, &listed.id);

		rc = part ? visit(part, user) : 0;
	}
	return rc;
}

bool weft__parts_all(const struct cache_blob *directory, bool (*test)(const struct cache_blob *part))
{
	struct directory_manifest manifest = manifest_of(directory);

	for (uint32_t i = 0; i < manifest.part_count; i++) {
		struct directory_part listed = weft__directory_part(&manifest, i);
		const struct cache_blob *part = weft__blob_find(directory->file->holder, &listed.id);

		if (part && !test(part))
			return false;
	}
	return true;
}

static void unpin_first(struct weft_cache_holder *holder, const struct directory_manifest *manifest, uint32_t count,
			uint32_t uid)
{
	for (uint32_t i = 0; i < count; i++) {
		struct cache_blob *part = find_part(holder, manifest, i, uid);

		if (part) /* a closing holder removes blobs in any order */
			weft__blob_unpin_indirectly(part, weft__blob_owner(part, uid));
	}
}

int weft__parts_pin(const struct cache_blob *directory, struct cache_user *user)
{
	struct weft_cache_holder *holder = directory->file->holder;
	struct directory_manifest manifest = manifest_of(directory);
	char id[WEFT_BLOB_ID_TEXT_BYTES];

	if (!weft__parts_are_present(directory, user->uid))
		return weft_set_error(WEFT_ENOENT, "some files of directory %s are not on this host; get it first",
				      weft_blob_id_format(&directory->id, id));
	for (uint32_t i = 0; i < manifest.part_count; i++) {
		int rc = weft__blob_pin_indirectly(find_part(holder, &manifest, i, user->uid), user);

		if (rc < 0) {
			unpin_first(holder, &manifest, i, user->uid);
			return rc;
		}
	}
	return 0;
}

void weft__parts_unpin(const struct cache_blob *directory, uint32_t uid)
{
	struct directory_manifest manifest = manifest_of(directory);

	unpin_first(directory->file->holder, &manifest, manifest.part_count, uid);
}

/* Marks the parts of uid's other directories. Returns the mark. */
static uint64_t mark_used(const struct cache_blob *except, uint32_t uid)
{
	struct weft_cache_holder *holder = except->file->holder;
	uint64_t mark = ++holder->clock;

	WEFT_LIST_FOR_EACH(at, &holder->directories) {
		const struct cache_blob *other = WEFT_CONTAINER_OF(at, struct cache_blob, directory_link);
		struct directory_manifest manifest = manifest_of(other);

		if (other == except || !weft__blob_owner(other, uid))
			continue;
		for (uint32_t i = 0; i < manifest.part_count; i++) {
			struct cache_blob *part = find_part(holder, &manifest, i, uid);

			if (part)
				part->marked_at = mark;
		}
	}
	return mark;
}

void weft__parts_disown(const struct cache_blob *directory, uint32_t uid)
{
	struct directory_manifest manifest = manifest_of(directory);
	uint64_t mark = manifest.part_count ? mark_used(directory, uid) : 0;

	for (uint32_t i = 0; i < manifest.part_count; i++) {
		struct cache_blob *part = find_part(directory->file->holder, &manifest, i, uid);
		struct cache_owner *owner = part ? weft__blob_owner(part, uid) : NULL;

		if (owner && owner->is_part && !owner->indirect_pins && part->marked_at != mark) {
			weft__slab_unshare(part->file);
			weft__blob_disown(part, owner);
		}
	}
}
