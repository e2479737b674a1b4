/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide queries, with the kinds for metrics, `weft top` and each host's own state.
 */
#include "queries/host.h"
#include "runtime/service.h"

#include <weft_internal/overview.h>
#include <weft_internal/query.h>

#define HEARTBEATS_PER_ELECTION 6 /* unless both are set: see weft_member_opts */

struct query_kinds {
	struct host_summary summary;
	struct host_query_sources host;
};

static int init_queries(struct weftd_service *service)
{
	struct service_context *context = service->context;
	const struct service_config *config = context->config;
	struct query_kinds *kinds = service->state;
	const char *name = weft_node_name(context->node);
	int rc = queries_open(context->jobs, &context->queries) ?: metrics_query_add(context->queries, name);

	if (rc < 0) {
		queries_close(&context->queries);
		return rc;
	}
	summary_query_add(context->queries, &kinds->summary, name);
	kinds->host = (struct host_query_sources){config->access, config->member->data_dir, config->event_dir,
						  config->cache.disk_dir, .newer_setting = config->newer_setting};
	kinds->host.election_ns = config->member->election_timeout_ns
					  ?: HEARTBEATS_PER_ELECTION * config->member->heartbeat_ns;
	host_query_add(context->queries, &kinds->host);
	context->host_query = &kinds->host;
	return 0;
}

static void close_queries(struct weftd_service *service)
{
	queries_close(&service->context->queries);
}

static void fini_queries(struct weftd_service *service)
{
	close_queries(service); /* they are still open if weftd has failed to start */
	summary_fini(&((struct query_kinds *)service->state)->summary);
}

const struct service_ops queries_service = {
	.state_bytes = sizeof(struct query_kinds),
	.init = init_queries,
	.close = close_queries,
	.fini = fini_queries,
};
