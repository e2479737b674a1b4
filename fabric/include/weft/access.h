/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Authorization, for programs that run a member, a topic bridge or a cache holder themselves. Each of them can ask a function
 * of yours before it serves a request. weftd's function applies its rules file (docs/operate/access.md).
 */
#ifndef WEFT_ACCESS_H
#define WEFT_ACCESS_H

#include <weft/errors.h>

WEFT_BEGIN_DECLS

enum weft_resource {
	WEFT_RESOURCE_CONFIG, /* a namespace; "*" stands for the cluster as a whole: its members, limits and history */
	WEFT_RESOURCE_REGISTRY, /* a namespace */
	WEFT_RESOURCE_TOPIC,
	WEFT_RESOURCE_CACHE, /* a name */
	WEFT_RESOURCE_EVENT, /* a type */
	WEFT_RESOURCE_STATE, /* the name of a replicated object */
};

#define WEFT_ACCESS_SELF UINT32_MAX /* as the uid for weft_control_authorize: the calling process */

/* Borrowed for the call. Later versions may append fields. */
struct weft_access_request {
	const char *member; /* the member that the request comes from, or NULL for a process of this host */
	uint32_t uid;       /* of that process */
	enum weft_resource resource;
	const char *name;
	const char *path; /* the one configuration key that it concerns, or NULL */
	bool is_write;
	bool is_prefix; /* asks whether any name that begins with `name` is allowed */
	bool is_filter; /* a denial only hides something from a list or a watch, so it need not be logged */
};

/* Returns 0, or -WEFT_EACCES with a last error that the requester is shown. It runs on a worker, and must not wait. */
typedef int weft_authorize_fn(const struct weft_access_request *request, void *user);

WEFT_END_DECLS

#endif
