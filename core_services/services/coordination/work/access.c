/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the access rules to fast tasks, which weftd never sees. A worker cannot tell the users of another host apart, so those
 * prove their grant with a bearer token: a key that weftd shows only to users who may write to the queue. A submitter of
 * version 0.1.0 cannot, so its weftd vouches for it with a key that names its node's incarnation.
 */
#include "coordination/work/serve.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <weft/driver.h>
#include <weft/random.h>
#include <weft_internal/grants.h>

#define CHECK_NS (1000 * TASK_MS)
#define VOUCHER_WAIT_NS (5000 * TASK_MS) /* its first task may overtake a submitter's voucher */
#define ROTATE_NS (30000 * TASK_MS)      /* from a token's first use, so that an idle queue writes nothing */

static int ask_member(const struct weft_access_request *request, void *control)
{
	return weft_control_authorize(control, request);
}

static int authorize(const struct weft_task_queue *queue, const char *member, uint32_t uid)
{
	static const struct weft__grant grants[] = {WEFT__TASK_GRANTS(WEFT__GRANT_ROW)};

	return weft__grant_check(grants[TASK_REQUEST_RUN], (struct weft_access_request){member, uid, .name = queue->ns},
				 ask_member, queue->control);
}

int weft__task_authorize(const struct weft_task_queue *queue)
{
	return authorize(queue, NULL, WEFT_ACCESS_SELF);
}

int weft__task_read_token(struct weft_task_queue *queue)
{
	struct weft_config_entry entry;
	char buffer[4 * TASK_TOKEN_BYTES];
	int rc = weft_config_get(queue->control, queue->ns, WEFT__TASK_TOKEN_PATH, WEFT_CONFIG_STALE, buffer,
				 sizeof buffer, &entry);

	if (rc < 0 && rc != -WEFT_ETRUNCATED)
		return rc;
	if (rc < 0 || entry.value.type != WEFT_VALUE_BYTES || entry.value.len_bytes != TASK_TOKEN_BYTES)
		return weft_set_error_static(WEFT_EPROTO, "the submit token is malformed");
	memcpy(queue->token, entry.value.bytes, TASK_TOKEN_BYTES);
	queue->token_revision = entry.revision;
	return 0;
}

/* In constant time. */
static bool is_token(const struct weft_task_queue *queue, const void *token)
{
	uint64_t words[2];

	memcpy(words, token, sizeof words);
	return queue->token_revision && !((words[0] ^ queue->token[0]) | (words[1] ^ queue->token[1]));
}

static bool accept_token(struct task_server *server, const void *token)
{
	struct weft_task_queue *queue = server->queue;

	if (!server->token.is_needed) /* nothing would rotate it */
		return false;
	if (!is_token(queue, token) && (weft__task_read_token(queue) < 0 || !is_token(queue, token)))
		return false;
	if (server->token.used_revision != queue->token_revision) {
		server->token.used_revision = queue->token_revision;
		server->token.first_use_ns = weft_worker_now(queue->worker);
	}
	return true;
}

static struct old_submitter *old_submitter_of(struct task_server *server, uint64_t incarnation, uint64_t now_ns)
{
	struct old_submitter *all = server->old_submitters, *oldest = all;

	for (struct old_submitter *at = all; at < all + OLD_SUBMITTERS_MAX; at++) {
		if (at->since_ns && at->incarnation == incarnation)
			return at;
		if (at->since_ns < oldest->since_ns)
			oldest = at;
	}
	*oldest = (struct old_submitter){incarnation, now_ns, false};
	return oldest;
}

/* 0, TASK_NEEDS_TOKEN, or -WEFT_EAGAIN while a voucher may be on its way. */
static int check_voucher(struct task_server *server, uint64_t incarnation)
{
	struct weft_task_queue *queue = server->queue;
	uint64_t now_ns = weft_worker_now(queue->worker);
	struct old_submitter *submitter = old_submitter_of(server, incarnation, now_ns);
	struct weft_config_entry entry;
	char path[64], buffer[64];

	if (submitter->is_vouched && now_ns < submitter->since_ns + CHECK_NS)
		return 0;
	snprintf(path, sizeof path, WEFT__TASK_VOUCHER_FOLDER "%016" PRIx64, incarnation);
	if (weft_config_get(queue->control, queue->ns, path, WEFT_CONFIG_STALE, buffer, sizeof buffer, &entry) == 0) {
		*submitter = (struct old_submitter){incarnation, now_ns, true};
		return 0;
	}
	if (submitter->is_vouched) /* its weftd may be restarting */
		*submitter = (struct old_submitter){incarnation, now_ns, false};
	return now_ns < submitter->since_ns + VOUCHER_WAIT_NS ? -WEFT_EAGAIN : TASK_NEEDS_TOKEN;
}

int weft__task_authorize_sender(struct task_server *server, const struct weft_rx *rx, const struct task_record *record)
{
	const void *token = record->token;
	struct weft_auth auth;
	int rc = weft_rx_auth(rx, &auth, sizeof auth);

	if (rc < 0 || auth.uid != UINT32_MAX)
		return rc ?: authorize(server->queue, NULL, auth.uid);
	if (auth.method == WEFT_AUTH_CERTIFICATE && (auth.delegated || auth.member))
		rc = authorize(server->queue, auth.name, 0);
	if (rc < 0)
		return rc;
	if (token && accept_token(server, token)) /* first, because a denial formats its message */
		return 0;
	rc = authorize(server->queue, NULL, WEFT__UID_ANONYMOUS);
	if (rc == -WEFT_EACCES && !server->token.is_needed) /* the rules have changed */
		weft_timer_set(server->queue->worker, &server->token.timer, 0);
	if (rc != -WEFT_EACCES)
		return rc;
	return token || record->knows_tokens ? TASK_NEEDS_TOKEN : check_voucher(server, rx->peer_incarnation);
}

static void on_token_written(int status, const struct weft_config_result *result, void *user)
{
	struct task_server *server = user;

	(void)result;
	if (!weft__task_release(server->queue))
		return;
	server->token.is_writing = false;
	if (status < 0 && status != -WEFT_ECONFLICT) /* a conflict: another worker was first */
		weft__task_back_off(server, status);
}

/* Under the worker's lease, so that a queue leaves no key behind. */
static void replace_token(struct task_server *server, int read_status)
{
	uint64_t token[2] = {0};
	int rc = weft_random_system(&token[0]) ?: weft_random_system(&token[1]);
	struct weft_config_compare same = {.path = WEFT__TASK_TOKEN_PATH,
					   .revision = read_status == 0 ? server->queue->token_revision : 0};
	struct weft_config_op op = {WEFT_CONFIG_SET, same.path, weft_value_bytes(token, sizeof token), server->lease};
	struct weft_config_txn txn = {NULL, &same, read_status != -WEFT_EPROTO, &op, 1, 0};

	rc = rc ?: weft__task_commit(server->queue, txn, on_token_written, server);
	server->token.is_writing = rc == 0;
	if (rc < 0)
		weft__task_back_off(server, rc);
}

void weft__task_maintain_token(struct weft_timer *timer, void *user)
{
	struct task_server *server = user;
	struct weft_task_queue *queue = server->queue;
	uint64_t now_ns = weft_worker_now(queue->worker);
	int rc = server->token.is_needed ? -WEFT_EACCES : authorize(queue, NULL, WEFT__UID_ANONYMOUS);
	bool is_old;

	if (rc == 0)
		return;
	server->token.is_needed = rc == -WEFT_EACCES;
	weft_timer_set(queue->worker, timer, now_ns + (server->token.is_needed ? CHECK_NS : TASK_RETRY_NS));
	if (!server->token.is_needed)
		return;
	rc = weft__task_read_token(queue);
	is_old = rc == 0 && server->token.used_revision == queue->token_revision &&
		 now_ns >= server->token.first_use_ns + ROTATE_NS;
	if ((is_old || rc == -WEFT_ENOENT || rc == -WEFT_EPROTO) && server->lease && !server->token.is_writing)
		replace_token(server, rc);
}
