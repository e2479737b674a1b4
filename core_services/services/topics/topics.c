/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The bridge that carries topics between hosts.
 */
#include "access/access.h"
#include "queries/host.h"
#include "recordings.h"
#include "runtime/service.h"

#include <weft/topic.h>
#include <weft_internal/replay_topics.h>

struct daemon_topics {
	struct weft_topic_bridge *bridge; /* NULL without a mesh */
	bool is_ready;
	struct daemon_recordings recordings;
};

static int init_topics(struct weftd_service *service)
{
	recordings_init(&((struct daemon_topics *)service->state)->recordings, &service->context->has_saved_peers);
	return 0;
}

static void follow_recordings(struct weftd_service *service)
{
	recordings_follow(&((struct daemon_topics *)service->state)->recordings, service->context->member,
			  service->context->config->access->member);
}

static void authorize_topics(struct weftd_service *service)
{
	struct access *access = service->context->config->access;
	struct daemon_topics *topics = service->state;

	if (topics->bridge) /* a bridge that checks also copies more */
		weft_topic_bridge_authorize(topics->bridge, access_has_rules(access) ? access_authorize : NULL, access);
}

static int open_bridge(struct weftd_service *service)
{
	const struct service_context *context = service->context;
	const struct service_config *config = context->config;
	struct daemon_topics *topics = service->state;
	struct weft_topics_opts opts;
	int rc;

	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = config->member->cluster;
	opts.grace_ns = config->member->grace_ns;
	opts.runtime_dir = config->node->runtime_dir;
	opts.allowed_uids = config->node->allowed_uids;
	opts.allowed_uid_count = config->node->allowed_uid_count;
	opts.on_newer_format = host_note_recorder;
	opts.newer_format_user = context->host_query;
	opts.data_workers = context->data_workers;
	opts.data_worker_count = context->data_worker_count;
	rc = weft_topic_bridge_open(context->node, context->worker, context->mesh, &opts, &topics->bridge);
	authorize_topics(service);
	if (rc == 0) {
		weft__topic_bridge_set_data_dir(topics->bridge, config->member->data_dir);
		weft_topic_bridge_set_ready(topics->bridge, topics->is_ready);
	}
	/* The host that founds the cluster has no id for it at its first start. */
	recordings_attach(&topics->recordings, context->worker, topics->bridge,
			  config->member->group || config->enrollment_address);
	return rc;
}

static const char *catch_up_topics(struct weftd_service *service, bool is_member_serving)
{
	struct daemon_topics *topics = service->state;
	bool lacks_interest = topics->bridge &&
			      (weft_topic_bridge_catch_up(topics->bridge) < 0 || !topics->recordings.is_applied);

	return is_member_serving && lacks_interest ? "catching up on topic subscriptions" : NULL;
}

static void release_publishers(struct weftd_service *service)
{
	struct daemon_topics *topics = service->state;

	topics->is_ready = true;
	if (topics->bridge)
		weft_topic_bridge_set_ready(topics->bridge, true);
	recordings_set_ready(&topics->recordings, service->context->host_query);
}

static bool hand_over_topics(struct weftd_service *service)
{
	struct daemon_topics *topics = service->state;

	return !topics->bridge || weft_topic_bridge_hand_over(topics->bridge) == 0;
}

static void close_bridge(struct weftd_service *service)
{
	struct daemon_topics *topics = service->state;

	recordings_attach(&topics->recordings, service->context->worker, NULL, false);
	weft_topic_bridge_close(&topics->bridge);
}

const struct service_ops topics_service = {
	.state_bytes = sizeof(struct daemon_topics),
	.init = init_topics,
	.update = follow_recordings,
	.attach = open_bridge,
	.attach_failure = {"overlay", "topics stay on this host", "topics"},
	.catch_up = catch_up_topics,
	.ready = release_publishers,
	.reload = authorize_topics,
	.hand_over = hand_over_topics,
	.waits_for_subscribers = true,
	.leave = close_bridge,
	.detach = close_bridge,
};
