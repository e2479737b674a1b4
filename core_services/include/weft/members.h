/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The members of the cluster's overlay, as the weftd of a connection sees them. It needs no Raft leader. In libweft-control.so.
 * See docs/operate/cluster.md.
 */
#ifndef WEFT_MEMBERS_H
#define WEFT_MEMBERS_H

#include <weft/control.h>
#include <weft/overlay.h>

WEFT_BEGIN_DECLS

/* The channel on which weftd's worker "NAME/mesh" accepts requests. */
#define WEFT_MEMBERS_CHANNEL "weft.overlay.api"
#define WEFT_MEMBERS_WORKER "mesh"
#define WEFT_MEMBERS_REPLY_MAX (16u << 20)
/* The configuration key that holds the cluster's topology. It overrides each weftd's setting. */
#define WEFT_TOPOLOGY_NAMESPACE "weft"
#define WEFT_TOPOLOGY_PATH "overlay/topology"

struct weft_members_watch;

enum weft_members_event {
	WEFT_MEMBERS_SNAPSHOT_BEGIN, /* forget all members: the whole table follows */
	WEFT_MEMBERS_SNAPSHOT_ENTRY,
	WEFT_MEMBERS_SNAPSHOT_END,
	WEFT_MEMBERS_CHANGE,      /* of one member, with its reason; WEFT_OVERLAY_EXPIRED removes it from the table */
	WEFT_MEMBERS_UNAVAILABLE, /* no changes come until the next snapshot; the last error says why */
};

/* member is NULL except for an entry and a change. It is borrowed for the callback. */
typedef void weft_members_fn(enum weft_members_event event, const struct weft_overlay_member *member, void *user);

/*
 * Delivers a snapshot and then each change, in order, from the turns of the connection's worker. A new snapshot follows
 * when weftd has restarted, or when the reader has fallen more than 1,024 changes behind: weftd never waits for it.
 * Keeps user. The caller owns the result; it also ends with the connection. Errors: -WEFT_ENOMEM, -WEFT_ENOSPC.
 * Thread: owner.
 */
WEFT_API int weft_members_watch(struct weft_control *control, weft_members_fn *on_event, void *user,
				struct weft_members_watch **out);
/* Closes a watch, and sets *watch to NULL. It may be called inside the watch's callback. No callback runs
 * afterwards. Thread: owner. */
WEFT_API void weft_members_watch_close(struct weft_members_watch **watch);

/*
 * Sends weftd a request of the `weft` commands, such as {"op": "status"}, and waits for the reply. Both are JSON.
 * Borrows request. The caller owns the string, and frees it with free(3). Errors: -WEFT_ECONNREFUSED (that weftd runs
 * no overlay), -WEFT_ESTALE (it has not joined a cluster), -WEFT_EINVAL, -WEFT_ETIMEDOUT, -WEFT_EPEERRESET.
 * Thread: owner.
 */
WEFT_API int weft_members_query(struct weft_control *control, const char *request, uint64_t deadline_ns, char **reply);

WEFT_END_DECLS

#endif
