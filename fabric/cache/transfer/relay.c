/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pieces for a member without a direct link. They travel in fragments through the overlay, which routes them and keeps their order.
 */
#include "transfer/transfer.h"

#include <sys/param.h>

void weft__relay_probe(struct weft_cache_cluster *cluster, uint64_t member)
{
	/* Version 0.1 takes it for a query with no time left, and answers without the flag. */
	weft__transfer_send(cluster, member,
			    &(struct weft__transfer_message){.type = TRANSFER_QUERY,
							     .flags = TRANSFER_RELAYED,
							     .tag = weft__transfer_unique(cluster)});
}

void weft__relay_on_probe(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *probe)
{
	if (probe->type == TRANSFER_QUERY)
		weft__transfer_send(cluster, from,
				    &(struct weft__transfer_message){.type = TRANSFER_SEARCHED,
								     .flags = TRANSFER_RELAYED,
								     .tag = probe->tag});
	else
		weft__peers_use_relay(cluster, from);
}

int weft__relay_send(struct weft_cache_cluster *cluster, uint64_t member, uint64_t tag, const struct iovec *iov,
		     unsigned int iov_count, size_t *sent_bytes)
{
	struct weft__fragment fragment = {.tag = tag};
	uint8_t buffer[WEFT_OVERLAY_MESSAGE_MAX];
	size_t start = 0;

	for (unsigned int i = 0; i < iov_count; i++)
		fragment.total_bytes += iov[i].iov_len;
	for (unsigned int i = 0; i < iov_count; start += iov[i++].iov_len) {
		while (*sent_bytes < start + iov[i].iov_len) {
			int rc;

			fragment.offset = *sent_bytes;
			fragment.data = (const uint8_t *)iov[i].iov_base + (fragment.offset - start);
			fragment.len_bytes = MIN(start + iov[i].iov_len - fragment.offset,
						 sizeof buffer - FRAGMENT_HEADER_BYTES);
			rc = weft_mesh_send(cluster->mesh, member, WEFT_CACHE_MESH_SERVICE, buffer,
					    weft__fragment_encode(&fragment, buffer));
			if (rc < 0)
				return rc;
			*sent_bytes += fragment.len_bytes;
		}
	}
	return 0;
}
