/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets over a path of shared memory: short ones in its ring; long ones in a buffer that is lent, or in parts where there
 * is no pool to lend from.
 */
#include "member/member.h"

#include <stdio.h>
#include <weft/errors.h>

void weft__member_name(const char *name, char out[WEFT_SWITCH_NAME_MAX + 2])
{
	snprintf(out, WEFT_SWITCH_NAME_MAX + 2, ".%s", name);
}

bool weft__member_read(const struct weft_hello *hello, void *out, size_t len_bytes)
{
	uint32_t version;

	if (hello->len_bytes != len_bytes)
		return false;
	memcpy(out, hello->bytes, len_bytes);
	memcpy(&version, hello->bytes, sizeof version);
	return version == MEMBER_VERSION;
}

static uint32_t gather(unsigned char *to, const struct weft_net_piece *pieces, unsigned int count)
{
	uint32_t len = 0;

	for (unsigned int i = 0; i < count; i++) {
		memcpy(to + len, pieces[i].data, pieces[i].len_bytes);
		len += pieces[i].len_bytes;
	}
	return len;
}

/* Parts that went before the ring was full are forgotten by the other end when the first one comes again. */
static int put_parts(struct weft_path *line, struct member_meta meta, const struct weft_net_piece *pieces,
		     unsigned int count)
{
	unsigned char bytes[MEMBER_PARTS_BYTES];
	uint32_t len = gather(bytes, pieces, count), at = 0, part_bytes = line->port->inline_max;

	meta.kind = MEMBER_PART;
	for (meta.part = 0; at < len; meta.part++) {
		uint32_t now = len - at < part_bytes ? len - at : part_bytes;
		int rc;

		meta.last = at + now == len;
		rc = line->port->send(line, WEFT_CLASS_NORMAL, member_meta_pack(meta), bytes + at, now, WEFT_TX_MORE);
		if (rc < 0)
			return rc;
		at += now;
	}
	return 0;
}

int weft__member_lend(struct weft_path *line, struct member_meta meta, struct weft_buf *buf, const void *data,
		      uint32_t len_bytes, uint64_t cookie)
{
	struct weft_tx_frame frame = {.meta = member_meta_pack(meta),
				      .loan = buf,
				      .loan_offset_bytes = (uint64_t)((const char *)data - buf->data),
				      .loan_len_bytes = len_bytes,
				      .cookie = cookie};
	int why = 0;

	if (line->port->tx(line, WEFT_CLASS_NORMAL, &frame, 1, WEFT_TX_MORE, &why))
		return 0;
	if (why == -WEFT_ENXIO) /* the other end has to map the segment first */
		line->port->driver->share(line, buf->segment_id);
	return !why || why == -WEFT_ENXIO ? -WEFT_EAGAIN : why;
}

static uint32_t length_of(const struct weft_net_piece *pieces, unsigned int count)
{
	uint32_t len = 0;

	for (unsigned int i = 0; i < count; i++)
		len += pieces[i].len_bytes;
	return len;
}

int weft__member_lend_copy(struct weft_path *line, struct weft_pool *pool, struct member_meta meta,
			   const struct weft_net_piece *pieces, unsigned int count, uint64_t cookie)
{
	struct weft_buf *buf;
	int rc;

	if (weft_pool_get(pool, length_of(pieces, count), &buf) < 0)
		return -WEFT_EAGAIN;
	rc = weft__member_lend(line, meta, buf, buf->data, gather((unsigned char *)buf->data, pieces, count), cookie);
	weft_buf_put(buf);
	return rc;
}

bool weft__member_announce(struct weft_path *line, uint16_t features)
{
	struct member_meta meta = {.kind = MEMBER_FEATURES, .features = features};

	/* If the connection is full, packets go one by one. */
	return line->port->send(line, WEFT_CLASS_NORMAL, member_meta_pack(meta), "", 0, WEFT_TX_MORE) == 0;
}

int weft__member_put(struct weft_path *line, struct weft_pool *pool, struct member_meta meta,
		     const struct weft_net_piece *pieces, unsigned int count)
{
	unsigned char bytes[256];
	uint32_t len = length_of(pieces, count);

	if (len <= line->port->inline_max && len <= sizeof bytes) {
		gather(bytes, pieces, count);
		return line->port->send(line, WEFT_CLASS_NORMAL, member_meta_pack(meta), bytes, len, WEFT_TX_MORE);
	}
	if (pool)
		return weft__member_lend_copy(line, pool, meta, pieces, count, 0);
	return len <= MEMBER_PARTS_BYTES ? put_parts(line, meta, pieces, count) : -WEFT_EMSGSIZE;
}

bool weft__member_part(struct member_parts *parts, const struct weft_rx_frame *frame, struct member_meta meta)
{
	if (meta.part == 0)
		parts->len_bytes = parts->next = 0;
	if (meta.part != parts->next || frame->len_bytes > sizeof parts->bytes - parts->len_bytes) {
		parts->next = UINT8_MAX; /* nothing fits before the next first one */
		return false;
	}
	memcpy(parts->bytes + parts->len_bytes, frame->data, frame->len_bytes);
	parts->len_bytes += frame->len_bytes;
	parts->next++;
	return meta.last;
}

void weft__member_turn(struct weft_port *port)
{
	if (port->flush_due)
		port->flush(port);
}
