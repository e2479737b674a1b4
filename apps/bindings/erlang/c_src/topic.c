/* SPDX-License-Identifier: Apache-2.0 */
/* Publishers and subscribers. */
#include "nif.h"

#define MESSAGES_PER_POLL 32
#define LINGER_NS UINT64_C(30000000000)

static void set_pending(struct nif_handle *handle, const struct weft_topic_message *message)
{
	handle->node->large_handles -= handle->large;
	handle->pending = message;
	handle->large = message != NULL;
	handle->node->large_handles += handle->large;
}

/* Turns the subscriber's next message into an event. Returns its length, or SIZE_MAX if there is none. */
static size_t deliver(struct nif_handle *handle)
{
	const struct weft_topic_message *message = handle->pending;
	int rc = message          ? 0
		 : handle->replay ? nif_replay_calls.next(handle->replay, 0, &message)
				  : weft_subscriber_next(handle->subscriber, 0, &message);
	ErlNifEnv *env = handle->node->env;
	ERL_NIF_TERM term, content;

	if (rc == -WEFT_ETIMEDOUT)
		return SIZE_MAX;
	term = enif_make_resource(env, handle);
	if (rc == -WEFT_ECLOSED) /* every further call would report the end again */
		handle->credit = 0;
	if (rc) {
		nif_add_event(handle->node,
			      enif_make_tuple3(env, ATOM(closed), term, nif_reason(env, rc, weft_last_error())));
		return SIZE_MAX;
	}
	if (message->len_bytes > NIF_LARGE_BYTES && !nif_is_dirty()) {
		set_pending(handle, message);
		return message->len_bytes;
	}
	if (handle->pending)
		set_pending(handle, NULL);
	if (!message->missed)
		content = nif_binary(env, message->data, message->len_bytes);
	else if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN)
		content = ATOM(undefined);
	else
		content = enif_make_uint64(env, message->missed);
	nif_add_event(handle->node, enif_make_tuple4(env, message->missed ? ATOM(missed) : ATOM(topic), term,
						     nif_string(env, message->topic), content));
	nif_use_credit(handle);
	return message->len_bytes;
}

/* Messages are pulled, so that a subscriber without credit leaves them with weft, where its policy applies. */
static unsigned int poll_subscribers(void *user)
{
	struct nif_node *node = user;
	unsigned int done = 0;

	WEFT_LIST_FOR_EACH(link, &node->subscribers) {
		struct nif_handle *handle = WEFT_CONTAINER_OF(link, struct nif_handle, link);
		size_t total = 0, len;

		for (int i = 0; node->env && handle->credit && i < MESSAGES_PER_POLL && total < NIF_LARGE_BYTES; i++) {
			len = deliver(handle);
			if (len == SIZE_MAX)
				break;
			total += len;
			done++;
		}
	}
	return done;
}

/* Messages arrive through the worker's other pollers, which wake it. */
static void arm_nothing(void *user)
{
	(void)user;
}

int nif_open_session(struct nif_node *node)
{
	struct weft_topics_opts opts;
	int rc;

	if (node->topics)
		return 0;
	weft_topics_opts_init(&opts, sizeof opts);
	opts.linger_ns = LINGER_NS;
	rc = weft_topics_open(node->node, node->worker, &opts, &node->topics);
	if (rc)
		return rc;
	node->topic_poller =
		(struct weft_poller){.poll = poll_subscribers, .arm = arm_nothing, .disarm = arm_nothing, .user = node};
	weft_worker_add_poller(node->worker, &node->topic_poller);
	return 0;
}

static void on_writable(struct weft_publisher *publisher, void *user)
{
	(void)publisher;
	((struct nif_handle *)user)->blocked = false;
}

/* open_publisher(Node, Topic, HighPriority, BlockLimitNs, History) */
NIF(open_publisher)
{
	struct weft_publisher_opts opts;
	struct nif_handle *handle;
	struct nif_node *node;
	ERL_NIF_TERM result;
	const char *topic;
	int rc, high_priority;

	weft_publisher_opts_init(&opts, sizeof opts);
	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) || !nif_get_text(env, argv[1], &topic) ||
	    !topic || !enif_get_int(env, argv[2], &high_priority) ||
	    !enif_get_uint64(env, argv[3], &opts.block_limit_ns) || !enif_get_uint(env, argv[4], &opts.history))
		return enif_make_badarg(env);
	opts.high_priority = high_priority;
	rc = nif_enter(node);
	if (rc)
		return nif_status(env, rc);
	handle = nif_handle_new(node, NIF_PUBLISHER);
	opts.on_writable = on_writable;
	opts.user = handle;
	rc = nif_open_session(node);
	if (rc == 0)
		rc = weft_publisher_open(node->topics, topic, &opts, &handle->publisher);
	result = nif_handle_result(env, handle, rc);
	nif_leave(env, node);
	return result;
}

/* subscribe(Node, Pattern, Policy, History, Depth, ManualAck, Required): it delivers nothing before set_active. */
NIF(subscribe)
{
	struct weft_subscriber_opts opts;
	struct nif_handle *handle;
	struct nif_node *node;
	ERL_NIF_TERM result;
	unsigned int policy;
	const char *pattern;
	int rc, manual_ack, required;

	weft_subscriber_opts_init(&opts, sizeof opts);
	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) || !nif_get_text(env, argv[1], &pattern) ||
	    !pattern || !enif_get_uint(env, argv[2], &policy) || !enif_get_uint(env, argv[3], &opts.history) ||
	    !enif_get_uint(env, argv[4], &opts.depth) || !enif_get_int(env, argv[5], &manual_ack) ||
	    !enif_get_int(env, argv[6], &required))
		return enif_make_badarg(env);
	opts.manual_ack = manual_ack;
	opts.required = required;
	opts.policy = (enum weft_topic_policy)policy;
	rc = nif_enter(node);
	if (rc)
		return nif_status(env, rc);
	handle = nif_handle_new(node, NIF_SUBSCRIBER);
	rc = nif_open_session(node);
	if (rc == 0)
		rc = weft_subscriber_open(node->topics, pattern, &opts, &handle->subscriber);
	result = nif_handle_result(env, handle, rc);
	nif_leave(env, node);
	return result;
}

NIF(subscribers)
{
	struct nif_handle *handle;
	unsigned int count = 0;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	if (nif_enter(handle->node) == 0) {
		if (handle->kind == NIF_PUBLISHER)
			count = weft_publisher_subscribers(handle->publisher);
		nif_leave(env, handle->node);
	}
	return enif_make_uint(env, count);
}

NIF(awaits_recorders)
{
	struct nif_handle *handle;
	bool awaits = false;

	if (enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle) && nif_enter(handle->node) == 0) {
		awaits = handle->kind == NIF_PUBLISHER && weft_publisher_awaits_recorders(handle->publisher);
		nif_leave(env, handle->node);
	}
	return enif_make_atom(env, awaits ? "true" : "false");
}

/* sync(Node, Subscriber) -> {Result, Events}. It does not wait, but may poll the worker: only the server calls it. */
NIF(sync)
{
	ERL_NIF_TERM result, events;
	struct nif_handle *handle;
	struct nif_node *node;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) ||
	    !enif_get_resource(env, argv[1], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	rc = nif_enter(node);
	if (rc)
		return enif_make_tuple2(env, nif_status(env, rc), enif_make_list(env, 0));
	nif_begin_events(node, env);
	if (handle->node != node || handle->kind != NIF_SUBSCRIBER)
		rc = weft_set_error_static(WEFT_ECLOSED, "this is not an open subscriber");
	else if (!handle->replay) /* a replay's recorder has whatever is published meanwhile */
		rc = weft_subscriber_sync(handle->subscriber, 0);
	result = nif_status(env, rc);
	events = nif_end_events(node);
	nif_leave(env, node);
	return enif_make_tuple2(env, result, events);
}

NIF(ack)
{
	struct nif_handle *handle;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	rc = nif_enter(handle->node);
	if (rc)
		return nif_status(env, rc);
	if (handle->kind == NIF_SUBSCRIBER && handle->subscriber)
		weft_subscriber_ack(handle->subscriber);
	else
		rc = weft_set_error_static(WEFT_ECLOSED, "this is not an open subscriber");
	nif_leave(env, handle->node);
	return nif_status(env, rc);
}
