/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pieces for a member without a direct link. They travel in fragments through the overlay, which routes them and keeps their order.
 */
#include "transfer/transfer.h"

#include <sys/param.h>

void weft__relay_probe(struct weft_cache_cluster *cluster, uint64_t member)
{
	weft__transfer_send(cluster, member,
			    &(struct weft__transfer_message){.type = TRANSFER_RELAY_QUERY,
							     .tag = weft__transfer_unique(cluster)});
}

void weft__relay_on_query(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *query)
{
	weft__transfer_send(cluster, from,
			    &(struct weft__transfer_message){.type = TRANSFER_RELAY_READY, .tag = query->tag});
}

void weft__relay_on_ready(struct weft_cache_cluster *cluster, uint64_t from, const struct weft__transfer_message *ready)
{
	(void)ready;
	weft__peers_use_relay(cluster, from);
}

int weft__relay_send(struct weft_cache_cluster *cluster, uint64_t member, uint64_t tag, const struct iovec *iov,
		     unsigned int iov_count, size_t *sent_bytes)
{
	struct weft__piece_fragment fragment = {.tag = tag};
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
					    weft__piece_fragment_encode(&fragment, buffer));
			if (rc < 0)
				return rc;
			*sent_bytes += fragment.len_bytes;
		}
	}
	return 0;
}
