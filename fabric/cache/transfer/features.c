/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which members take all message types. Each says so in the messages that it sends through the overlay.
 */
#include "transfer/transfer.h"

#include <stdlib.h>

struct member_features {
	struct weft_list link;
	uint64_t member;
	bool has_all_types;
};

#define FEATURES_OF(at) WEFT_CONTAINER_OF(at, struct member_features, link)

static struct member_features *find(const struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->features)
		if (FEATURES_OF(at)->member == member)
			return FEATURES_OF(at);
	return NULL;
}

enum weft__features weft__features_of(const struct weft_cache_cluster *cluster, uint64_t member)
{
	const struct member_features *features = find(cluster, member);

	return !features ? FEATURES_UNKNOWN : features->has_all_types ? FEATURES_ALL_TYPES : FEATURES_NONE;
}

void weft__features_learn(struct weft_cache_cluster *cluster, uint64_t member,
			  const struct weft__transfer_message *message)
{
	struct member_features *features;

	if (!transfer_tells_features(message->type))
		return;
	features = find(cluster, member);
	if (!features) {
		features = malloc(sizeof *features);
		if (!features)
			return;
		features->member = member;
		weft_list_push_back(&cluster->features, &features->link);
	}
	features->has_all_types = message->flags & TRANSFER_ALL_TYPES;
}

/* Every version answers a search with no time left at once. */
void weft__features_ask(struct weft_cache_cluster *cluster, uint64_t member)
{
	weft__transfer_send(cluster, member,
			    &(struct weft__transfer_message){.type = TRANSFER_QUERY,
							     .tag = weft__transfer_unique(cluster)});
}

void weft__features_count_older(void *cluster, uint64_t *older_count, uint64_t *unknown_count)
{
	struct weft__member_list members;

	if (!weft__transfer_members(cluster, MEMBERS_NOT_GONE, 0, &members)) {
		++*unknown_count;
		return;
	}
	for (size_t i = 0; i < members.count; i++) {
		enum weft__features features = weft__features_of(cluster, members.ids[i]);

		*older_count += features == FEATURES_NONE;
		*unknown_count += features == FEATURES_UNKNOWN;
		if (features == FEATURES_UNKNOWN)
			weft__features_ask(cluster, members.ids[i]);
	}
	free(members.ids);
	weft__transfer_wake(cluster);
}

void weft__features_forget(struct weft_cache_cluster *cluster, uint64_t member)
{
	struct member_features *features = find(cluster, member);

	if (features)
		weft_list_remove(&features->link);
	free(features);
}

void weft__features_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->features)
		free(FEATURES_OF(at));
}
