/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide queries, with the kinds for metrics, `weft top` and each host's own state.
 */
#include "queries/host.h"
#include "runtime/service.h"

#include <string.h>
#include <weft_internal/overview.h>
#include <weft_internal/query.h>

struct query_kinds {
	struct host_summary summary;
	struct host_query_sources host;
};

static const char *newer_setting(const struct settings *settings)
{
	static const enum setting_id ids[] = {SETTING_ENROLLMENT, SETTING_CERTIFICATE_LIFETIME, SETTING_DIRECT_PORTS,
					      SETTING_CACHE_DIR_BUDGET};

	for (size_t i = 0; i < sizeof ids / sizeof *ids; i++)
		if (strcmp(settings->of[ids[i]].origin, "default") != 0)
			return setting_table[ids[i]].key;
	return NULL;
}

static int init_queries(struct weftd_service *service)
{
	struct service_context *context = service->context;
	const struct setup *setup = context->setup;
	struct query_kinds *kinds = service->state;
	const char *name = weft_node_name(context->node);
	int rc = queries_open(&context->queries) ?: metrics_query_add(context->queries, name);

	if (rc < 0) {
		queries_close(&context->queries);
		return rc;
	}
	summary_query_add(context->queries, &kinds->summary, name);
	kinds->host = (struct host_query_sources){setup->member.authorize_user, setup->member.data_dir,
						  setup->settings->of[SETTING_EVENT_DIR].text,
						  setup->settings->of[SETTING_CACHE_DIR].text,
						  newer_setting(setup->settings)};
	host_query_add(context->queries, &kinds->host);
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
