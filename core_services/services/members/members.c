/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member feed, and the other requests of programs to the overlay.
 */
#include "runtime/service.h"

#include <weft_internal/overlay_api.h>

static int open_members(struct weftd_service *service)
{
	struct service_context *context = service->context;

	return overlay_api_open(context->node, context->worker, context->queries, &context->raft_members,
				service->state);
}

static int attach_members(struct weftd_service *service)
{
	overlay_api_attach(*(struct overlay_api **)service->state, service->context->mesh);
	return 0;
}

static void detach_members(struct weftd_service *service)
{
	overlay_api_attach(*(struct overlay_api **)service->state, NULL);
}

static void close_members(struct weftd_service *service)
{
	overlay_api_close(service->state);
}

const struct service_ops members_service = {
	.state_bytes = sizeof(struct overlay_api *),
	.open = open_members,
	.attach = attach_members,
	.detach = detach_members,
	.close = close_members,
};
