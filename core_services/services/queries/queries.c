/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide queries, with the kinds for metrics and `weft top`.
 */
#include "runtime/service.h"

#include <weft_internal/overview.h>
#include <weft_internal/query.h>

static int init_queries(struct weftd_service *service)
{
	struct service_context *context = service->context;
	const char *name = weft_node_name(context->node);
	int rc = queries_open(&context->queries) ?: metrics_query_add(context->queries, name);

	if (rc < 0)
		queries_close(&context->queries);
	else
		summary_query_add(context->queries, service->state, name);
	return rc;
}

static void close_queries(struct weftd_service *service)
{
	queries_close(&service->context->queries);
}

static void fini_queries(struct weftd_service *service)
{
	close_queries(service); /* they are still open if weftd has failed to start */
	summary_fini(service->state);
}

const struct service_ops queries_service = {
	.state_bytes = sizeof(struct host_summary),
	.init = init_queries,
	.close = close_queries,
	.fini = fini_queries,
};
