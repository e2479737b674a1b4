/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Process groups and monitors (docs/guide/coordination.md). In libweft-coordination.so.
 *
 * A group is a shared registry name (weft/registry.h), and a member is known by its token. weft_registry_list lists the members,
 * and a monitor reports those that come and go. The rules and errors of weft/control.h apply. Close groups and monitors before
 * their connection.
 */
#ifndef WEFT_GROUP_H
#define WEFT_GROUP_H

#include <weft/route.h>

WEFT_BEGIN_DECLS

/* ---- groups ---- */

#define WEFT_GROUP_MAX WEFT_ROUTE_SENDERS_MAX /* members that can be sent to; use a topic for more */

struct weft_group;

/*
 * Opens a group for sending, without joining it. Members receive on their channel of the same name. Copies name. Keeps
 * control and channel, which is of its node. The caller owns the result. Errors: those of weft_route_open.
 * Thread: owner.
 */
WEFT_API int weft_group_open(struct weft_control *control, struct weft_channel *channel, const char *name,
			     struct weft_group **out);
/* Leaves the group in the worker's next turns, if it was joined. Sets *group to NULL; NULL is allowed. Thread: owner. */
WEFT_API void weft_group_close(struct weft_group **group);

/* Makes the connection's node a member; token may be NULL. If its session is lost, it rejoins by itself with a new
 * token. Errors: those of weft_registry_register; -WEFT_EEXIST if the connection is a member already. Thread: owner. */
WEFT_API int weft_group_join(struct weft_group *group, uint64_t deadline_ns, uint64_t *token);
/* Leaves the group. It is no error if the node is not a member. Thread: owner. */
WEFT_API int weft_group_leave(struct weft_group *group, uint64_t deadline_ns);
/* Waits until the group has at least count members, and all are connected. Errors: -WEFT_ERANGE, -WEFT_ETIMEDOUT.
 * Thread: owner. */
WEFT_API int weft_group_wait(struct weft_group *group, unsigned int count, uint64_t deadline_ns);

/*
 * Sends a copy to the member with this token, or for token 0 to each member in turn. Borrows data. Errors: those of
 * weft_send; -WEFT_ENOENT (no such member), -WEFT_EAGAIN (also while it is not connected), -WEFT_ESTALE, -WEFT_ERANGE
 * (the group has more than WEFT_GROUP_MAX members). Thread: owner.
 */
WEFT_API int weft_group_send(struct weft_group *group, uint64_t token, const void *data, size_t len_bytes);

struct weft_group_missed {
	unsigned int count;
	uint64_t tokens[WEFT_GROUP_MAX];
};

/*
 * Sends a copy to every member, including this process if it is one. A member that cannot take it does not hold up the others:
 * the call returns the last such error, and lists these members in *missed, unless that is NULL. Retry them with
 * weft_group_send. After an error with none listed, nothing was sent. Borrows data. Thread: owner.
 */
WEFT_API int weft_group_send_all(struct weft_group *group, const void *data, size_t len_bytes,
				 struct weft_group_missed *missed);

/* ---- monitors ---- */

enum weft_monitor_event {
	WEFT_MONITOR_UP,        /* it has registered, or was registered when the monitor opened */
	WEFT_MONITOR_ABSENT,    /* nothing was registered when the monitor opened; instance is NULL */
	WEFT_MONITOR_LEFT,      /* it unregistered, left its group or released its lock */
	WEFT_MONITOR_EXITED,    /* it exited, was killed or closed its connection, without unregistering */
	WEFT_MONITOR_HOST_LOST, /* its weftd is down or unreachable; the process may still be running */
	WEFT_MONITOR_GONE, /* the cause is unknown: there is no overlay to ask, or the monitor fell too far behind */
};

struct weft_monitor;

/* Borrows instance. The callback may close the monitor. */
typedef void weft_monitor_fn(enum weft_monitor_event event, const struct weft_instance *instance, void *user);

/*
 * Reports each instance of a registry scope, anywhere in the cluster: once when it is up, and once when it ends. It is
 * silent while its member hears no leader. Does not wait. Keeps user. The caller owns the result. Errors: -WEFT_EINVAL,
 * -WEFT_ENOMEM, -WEFT_ENOSPC. Thread: owner.
 */
WEFT_API int weft_monitor_open(struct weft_control *control, const char *scope, weft_monitor_fn *on_event, void *user,
			       struct weft_monitor **out);
/* Closes the monitor. No callback runs afterwards. Sets *monitor to NULL; NULL is allowed. Thread: owner. */
WEFT_API void weft_monitor_close(struct weft_monitor **monitor);
/* Returns "up", "absent", "left", "exited", "host-lost" or "gone". Thread: any. */
WEFT_API const char *weft_monitor_event_name(enum weft_monitor_event event);

WEFT_END_DECLS

#endif
