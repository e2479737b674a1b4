/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a request: its handler runs until it has a reply, waiting in between for memory, a job, the name backend or other
 * hosts. A client can cancel it at any point.
 */
#include "holder/holder.h"

#include <weft/driver.h>

#define REQUESTS_MAX 2048 /* of one client; see SLOTS_MAX in client/call.c */

static cache_handler_fn *const handlers[CACHE_TYPE_COUNT] = {
	[CACHE_PUT] = weft__handle_put,
	[CACHE_RESERVE] = weft__handle_reserve,
	[CACHE_GROW] = weft__handle_grow,
	[CACHE_SEAL] = weft__handle_seal,
	[CACHE_OFFER] = weft__handle_offer,
	[CACHE_GET] = weft__handle_get,
	[CACHE_PIN] = weft__handle_pin,
	[CACHE_REMOVE] = weft__handle_remove,
	[CACHE_BROADCAST] = weft__handle_broadcast,
	[CACHE_LIST] = weft__handle_list,
	[CACHE_STATS] = weft__handle_stats,
	[CACHE_NAME_GET] = weft__handle_name_get,
	[CACHE_NAME_SET] = weft__handle_name_set,
	[CACHE_NAME_WATCH] = weft__handle_name_watch,
	[CACHE_NAME_LIST] = weft__handle_name_list,
	[CACHE_SYNC] = weft__handle_sync,
	[CACHE_COPIES] = weft__handle_copies,
};

static void destroy(struct cache_request *request)
{
	weft_list_remove(&request->client_link);
	if (request->file)
		weft__file_unref(request->file);
	if (request->outgrown)
		weft__file_unref(request->outgrown);
	if (request->fetched)
		weft__holder_release(request->fetched);
	if (request->listing)
		(void)fclose(request->listing);
	free(request->remote.copies);
	free(request->error);
	free(request);
}

void weft__cache_request_cancel(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;

	if (request->fd >= 0)
		weft_socket_close_received(request->client->watch.fd, request->fd);
	request->client->request_count--;
	request->client = NULL;
	weft_timer_cancel(holder->worker, &request->progress_timer);
	weft_list_remove(&request->task.link);
	weft_list_remove(&request->kind_link);
	if (request->header.type == CACHE_OFFER)
		weft__holder_wake(holder);
	if (request->state == CACHE_IN_REMOTE)
		holder->remote->cancel(holder->remote_user, &request->remote);
	if (request->state == CACHE_IN_JOB)
		weft__job_pool_cancel(weft__file_pool(request->file), &request->file->job);
	if (request->state == CACHE_IN_JOB || request->state == CACHE_IN_BACKEND) {
		weft_list_remove(&request->client_link);
		weft_list_push_back(&holder->orphans, &request->client_link);
	} else {
		destroy(request);
	}
}

void weft__cache_request_reply(struct cache_request *request, const void *payload, size_t len_bytes, int fd)
{
	request->reply.type = CACHE_REPLY;
	request->reply.tag = request->header.tag;
	weft__connection_send(request->client, &request->reply, payload, len_bytes, fd);
}

static bool replies_with_fd(const struct cache_request *request)
{
	enum cache_type type = request->header.type;

	return type == CACHE_GET || type == CACHE_RESERVE || type == CACHE_GROW || type == CACHE_LIST ||
	       type == CACHE_NAME_LIST;
}

static void run(struct cache_task *task)
{
	struct cache_request *request = WEFT_CONTAINER_OF(task, struct cache_request, task);
	int rc = weft__error_restore(request->status, &request->error);

	if (rc == 0) {
		bool must_wait = request->client->output_fds == CACHE_OUTPUT_FDS_MAX && replies_with_fd(request);

		rc = must_wait ? -WEFT_EAGAIN : handlers[request->header.type](request);
		if (rc == -WEFT_EAGAIN)
			weft__holder_wait(request->holder, task);
		if (rc == -WEFT_EAGAIN || rc == CACHE_PENDING)
			return;
	}
	if (rc < 0) {
		request->reply.status = rc;
		weft__cache_request_reply(request, weft_last_error(), strlen(weft_last_error()), -1);
	} else if (rc == 0) {
		weft__cache_request_reply(request, NULL, 0, request->reply_fd);
	}
	if (request->state != CACHE_RESERVED)
		weft__cache_request_cancel(request);
}

void weft__cache_request_start(struct cache_client *client, struct cache_request *request)
{
	request->holder = client->holder;
	request->client = client;
	request->reply_fd = -1;
	request->task = (struct cache_task){.run = run, .started_at = ++client->holder->clock};
	weft_list_init(&request->task.link);
	weft_list_init(&request->kind_link);
	weft_timer_init(&request->progress_timer, weft__request_on_progress_timer, request);
	weft_list_push_back(&client->requests, &request->client_link);
	if (++client->request_count > REQUESTS_MAX)
		request->status = weft__error_save(
			weft_set_error(WEFT_EBUSY, "a connection to the cache may have %d writers and watches",
				       REQUESTS_MAX),
			&request->error);
	else if (weft__cache_request_authorize(request) < 0)
		request->status = weft__error_save(-WEFT_EACCES, &request->error);
	run(&request->task);
}

struct cache_request *weft__cache_request_find(struct cache_client *client, uint64_t tag)
{
	WEFT_LIST_FOR_EACH(at, &client->requests) {
		struct cache_request *request = WEFT_CONTAINER_OF(at, struct cache_request, client_link);

		if (request->header.tag == tag)
			return request;
	}
	return NULL;
}

void weft__cache_request_resume(struct cache_request *request, int status)
{
	if (!request->client) {
		destroy(request);
		return;
	}
	request->state = CACHE_IDLE;
	request->status = weft__error_save(status, &request->error);
	weft__holder_wait(request->holder, &request->task);
	weft__holder_wake(request->holder);
}
