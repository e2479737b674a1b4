/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists and history, a page at a time, so that none of any length holds up the runner.
 */
#include "runner/front/front_private.h"

#define PAGE_CHANGES_MAX 256u
#define PAGE_BYTES (48u << 10) /* of keys and values, after which no further one is begun */
#define PAGE_LOOKS_MAX 4096u   /* at changes or versions, whether they are wanted or not */

struct page {
	Pb__Page message;
	Pb__Change changes[PAGE_CHANGES_MAX], *pointers[PAGE_CHANGES_MAX];
	size_t len_bytes;
	bool sizes_only;
};

static ProtobufCBinaryData value_of(const struct version *version)
{
	if (!version_is_live(version))
		return (ProtobufCBinaryData){0};
	return (ProtobufCBinaryData){version->value_bytes, (uint8_t *)version_value(version)};
}

Pb__Change weft__front_describe(const struct change *change)
{
	Pb__Change message = PB__CHANGE__INIT;

	message.key = (char *)version_key(change->version).data;
	message.value = value_of(change->version);
	message.revision = change->version->revision;
	message.created = change->version->created;
	message.owner = change->version->owner;
	message.before = value_of(change->before);
	message.cause = change->cause;
	message.wall_ns = change->wall_ns;
	if (change->author) {
		message.pid = change->author->pid;
		message.uid = change->author->uid;
		message.node = (char *)change->author->node;
		message.program = (char *)change->author->program;
		message.member = (char *)change->author->member;
	}
	return message;
}

static struct key key_of(ProtobufCBinaryData bytes)
{
	return bytes.len ? (struct key){(const char *)bytes.data, bytes.len} : KEY_EMPTY;
}

static bool is_key(ProtobufCBinaryData bytes)
{
	return bytes.len <= KEY_MAX_BYTES && !memchr(key_of(bytes).data, 0, bytes.len);
}

static bool is_full(const struct page *page)
{
	return page->message.n_changes == PAGE_CHANGES_MAX || page->len_bytes >= PAGE_BYTES;
}

static void add(struct page *page, const struct change *change)
{
	Pb__Change *message = &page->changes[page->message.n_changes];

	*message = weft__front_describe(change);
	if (page->sizes_only) {
		message->value_bytes = (uint32_t)message->value.len;
		message->value.len = 0;
	}
	page->pointers[page->message.n_changes++] = message;
	page->len_bytes += change->version->key_bytes + message->value.len + message->before.len;
}

static int list_keys(const struct guest *guest, const struct store *store, const Pb__Scan *scan, struct page *page)
{
	struct store_cursor cursor = {key_of(scan->prefix), key_of(scan->after), page->message.as_of, PAGE_LOOKS_MAX};
	const struct version *version;

	if (page->message.as_of < weft__store_compacted(store))
		return -WEFT_ECOMPACTED;
	while (!is_full(page) && (version = weft__store_scan(store, &cursor)))
		if (weft__guest_sees(guest, version_key(version)))
			add(page, &(struct change){.version = version});
	page->message.after = (ProtobufCBinaryData){cursor.after.len_bytes, (uint8_t *)cursor.after.data};
	page->message.more = weft__store_scan(store, &cursor) || cursor.looks <= 0;
	return 0;
}

static int list_changes(const struct guest *guest, const Pb__Scan *scan, struct page *page)
{
	const struct store *store = front_store(guest->front);
	uint64_t from = scan->from ? scan->from : weft__store_compacted(store) + 1;
	uint64_t first = weft__history_seek(store, from) + scan->skip;
	struct change change;

	if (from <= weft__store_compacted(store))
		return -WEFT_ECOMPACTED;
	for (uint64_t at = first;
	     weft__history_at(store, at, &change) == 0 && change.version->revision <= page->message.as_of; at++) {
		if (is_full(page) || at - first == PAGE_LOOKS_MAX) {
			page->message.more = true;
			page->message.from = change.version->revision;
			page->message.skip = (uint32_t)(at - weft__history_seek(store, change.version->revision));
			break;
		}
		if (key_has_prefix(version_key(change.version), key_of(scan->prefix)) &&
		    weft__guest_sees(guest, version_key(change.version)))
			add(page, &change);
	}
	return 0;
}

static int fill(const struct guest *guest, const Pb__Scan *scan, struct page *page)
{
	const struct front *front = guest->front;
	const struct store *store = front_store(front);
	uint64_t revision = weft__store_revision(store);

	if (!front->group || (!scan->stale && !weft__replica_is_current(front->replica)))
		return -WEFT_ESTALE;
	if (revision < scan->floor)
		return -WEFT_EAGAIN;
	if (revision < scan->as_of)
		return -WEFT_ERANGE;
	pb__page__init(&page->message);
	page->message.changes = page->pointers;
	page->message.as_of = scan->as_of ? scan->as_of : revision;
	page->len_bytes = 0;
	page->sizes_only = scan->sizes_only;
	/* Across namespaces, even the key at which a page ends could be a hidden one. */
	if (guest->view && !key_namespace_prefix(key_of(scan->prefix)).len_bytes)
		store = weft__filtered_store(guest->view->filtered);
	return scan->history ? list_changes(guest, scan, page) : list_keys(guest, store, scan, page);
}

int weft__guest_scan(struct guest *guest, const struct frame *frame, const uint8_t *body)
{
	struct scratch *scratch = &guest->front->scratch;
	Pb__Scan *scan = pb__scan__unpack(weft__scratch_reset(scratch), frame->len_bytes, body);
	struct page *page = weft__scratch_take(scratch, sizeof *page);
	int rc;

	if (!scan || !page || !is_key(scan->prefix) || !is_key(scan->after))
		return -WEFT_EPROTO;
	rc = weft__guest_authorize_read(guest, FRAME_SCAN, key_of(scan->prefix)) ?: fill(guest, scan, page);
	if (rc == -WEFT_EACCES)
		guest_deny(guest, FRAME_ANSWER, frame->number);
	else if (rc < 0)
		guest_say(guest, FRAME_ANSWER, rc, frame->number);
	else
		weft__frames_put_message(&guest->outbox, (struct frame){.kind = FRAME_ANSWER, .number = frame->number},
					 &page->message.base);
	return 0;
}
