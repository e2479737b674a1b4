/* SPDX-License-Identifier: Apache-2.0 */
#include "events.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

/* So many small messages are queued as copies. Any others keep their loans, which holds their senders back. */
#define COPIES_MAX 1024
#define COPY_MAX_BYTES 4096

struct py_loop {
	struct weft_work_item interrupt;
	unsigned int interrupts;
	pthread_mutex_t mutex; /* orders py_interrupt and py_loop_detach */
	struct weft_worker *worker;
	struct py_event *head, **tail;
	struct py_event *spare; /* reports that not even an error could be queued */
	struct py_event *unclaimed;
	unsigned int copies;
	int overload_status;
};

static _Thread_local struct py_loop *current;

static void on_interrupt(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	((struct py_loop *)item)->interrupts++;
}

struct py_loop *py_loop_new(struct weft_worker *worker, int overload_status)
{
	struct py_loop *loop = calloc(1, sizeof *loop);

	if (loop == NULL)
		return NULL;
	loop->spare = calloc(1, sizeof *loop->spare);
	if (loop->spare == NULL) {
		free(loop);
		return NULL;
	}
	loop->interrupt.run = on_interrupt;
	pthread_mutex_init(&loop->mutex, NULL);
	loop->worker = worker;
	loop->overload_status = overload_status;
	loop->tail = &loop->head;
	return loop;
}

void py_loop_detach(struct py_loop *loop)
{
	pthread_mutex_lock(&loop->mutex);
	weft_work_cancel(loop->worker, &loop->interrupt);
	loop->worker = NULL;
	pthread_mutex_unlock(&loop->mutex);
}

void py_loop_free(struct py_loop *loop)
{
	while (loop->head != NULL)
		free(py_next(loop));
	free(loop->spare);
	free(loop);
}

void py_enter(struct py_loop *loop)
{
	current = loop;
	if (!weft_worker_is_owner(loop->worker))
		weft_worker_take(loop->worker);
}

void py_interrupt(struct py_loop *loop)
{
	pthread_mutex_lock(&loop->mutex);
	if (loop->worker != NULL)
		weft_work_post(loop->worker, &loop->interrupt, 1);
	pthread_mutex_unlock(&loop->mutex);
}

uint64_t py_now(void)
{
	return weft_clock_now(weft_clock_real());
}

bool py_turn(struct py_loop *loop, uint64_t timeout_ns, bool until_work)
{
	uint64_t deadline_ns = timeout_ns == WEFT_NEVER ? WEFT_NEVER : py_now() + timeout_ns;
	bool worked = loop->head != NULL; /* some calls, such as weft_flush, run the worker too */

	if (worked && (until_work || timeout_ns != WEFT_NEVER))
		deadline_ns = 0;
	loop->interrupts = 0;
	do {
		unsigned int done = weft_worker_turn(loop->worker, deadline_ns);

		worked |= done > loop->interrupts;
		if (loop->head && timeout_ns != WEFT_NEVER)
			return true;
	} while (loop->interrupts == 0 && !(worked && until_work) && py_now() < deadline_ns);
	return worked;
}

void py_poll(struct py_loop *loop)
{
	weft_worker_poll(loop->worker);
}

struct py_event *py_peek(struct py_loop *loop)
{
	return loop->head;
}

struct py_event *py_next(struct py_loop *loop)
{
	struct py_event *event = loop->head;

	if (event == NULL)
		return NULL;
	loop->head = event->next;
	if (loop->head == NULL)
		loop->tail = &loop->head;
	return event;
}

static void add_unclaimed(struct py_event *event)
{
	event->next_unclaimed = current->unclaimed;
	if (event->next_unclaimed != NULL)
		event->next_unclaimed->unclaimed_link = &event->next_unclaimed;
	event->unclaimed_link = &current->unclaimed;
	current->unclaimed = event;
}

static void remove_unclaimed(struct py_event *event)
{
	if (event->unclaimed_link == NULL)
		return;
	*event->unclaimed_link = event->next_unclaimed;
	if (event->next_unclaimed != NULL)
		event->next_unclaimed->unclaimed_link = event->unclaimed_link;
	event->unclaimed_link = NULL;
}

void py_event_free(struct py_event *event)
{
	if (event->call != NULL) {
		remove_unclaimed(event);
		weft_call_reply(event->call, -WEFT_ECANCELED, NULL, 0);
	}
	if (event->loan != NULL)
		weft_loan_release(event->loan);
	current->copies -= event->is_copy;
	free(event);
}

static bool is_abandoned(int call_status)
{
	return call_status == -WEFT_ETIMEDOUT || call_status == -WEFT_ECANCELED;
}

bool py_event_claim(struct py_event *event)
{
	int status;

	if (event->call == NULL)
		return !event->is_abandoned;
	remove_unclaimed(event);
	status = weft_call_start(event->call);
	event->is_abandoned = is_abandoned(status);
	if (event->is_abandoned)
		py_reply(event, status, NULL, 0);
	return !event->is_abandoned;
}

/* Gives back the calls of queued requests that the program would skip, so that they do not keep new requests out. */
static void release_abandoned(void)
{
	for (struct py_event *event = current->unclaimed; event != NULL; event = event->next_unclaimed) {
		int status = weft_call_status(event->call);

		if (!is_abandoned(status))
			continue;
		remove_unclaimed(event);
		weft_call_reply(event->call, status, NULL, 0);
		event->call = NULL;
		event->is_abandoned = true;
	}
}

int py_reader_peek(struct py_reader *reader)
{
	int rc = reader->status;

	if (rc < 0 || reader->message != NULL)
		return rc;
	rc = weft_subscriber_next(reader->subscriber, 0, &reader->message);
	reader->is_waiting = rc == -WEFT_ETIMEDOUT;
	reader->status = reader->is_waiting ? 0 : rc;
	return rc;
}

static void enqueue(struct py_event *event)
{
	*current->tail = event;
	current->tail = &event->next;
}

static struct py_event *try_push(void *user, int status, uint64_t number, const char *text, size_t len_bytes)
{
	size_t text_bytes = strlen(text) + 1;
	struct py_event *event = malloc(sizeof *event + len_bytes + text_bytes);

	if (event == NULL)
		return NULL;
	*event = (struct py_event){.handler = (uintptr_t)user,
				   .status = status,
				   .number = number,
				   .len_bytes = len_bytes};
	event->data = (char *)(event + 1);
	event->text = memcpy(event->data + len_bytes, text, text_bytes);
	enqueue(event);
	return event;
}

/* Queues an event with room for len_bytes of data. Without memory it queues an error instead, and returns NULL. */
static struct py_event *push(void *user, int status, uint64_t number, const char *text, size_t len_bytes)
{
	struct py_event *event = try_push(user, status, number, status < 0 ? weft_last_error() : text, len_bytes);

	if (event == NULL &&
	    try_push(user, -WEFT_ENOMEM, 0, "received data was dropped for lack of memory", 0) == NULL &&
	    current->spare != NULL) {
		enqueue(current->spare);
		current->spare = NULL;
	}
	return event;
}

static struct py_event *push_copy(void *user, const struct weft_rx *rx)
{
	struct py_event *event = push(user, 0, 0, rx->peer, rx->len_bytes);

	if (event != NULL && rx->len_bytes > 0)
		memcpy(event->data, rx->data, rx->len_bytes);
	return event;
}

static struct py_event *push_message(void *user, struct weft_rx *rx)
{
	struct weft_loan *loan;
	struct py_event *event;

	if ((current->copies < COPIES_MAX && rx->len_bytes <= COPY_MAX_BYTES) || weft_rx_keep(rx, &loan) < 0) {
		event = push_copy(user, rx);
		if (event != NULL) {
			event->is_copy = true;
			current->copies++;
		}
		return event;
	}
	event = push(user, 0, 0, rx->peer, 0);
	if (event == NULL) {
		weft_loan_release(loan);
		return NULL;
	}
	event->data = weft_loan_data(loan);
	event->len_bytes = rx->len_bytes;
	event->loan = loan;
	return event;
}

void py_on_message(struct weft_rx *rx, void *user)
{
	struct weft_call *call = NULL;
	struct py_event *event;
	int rc = rx->is_request ? weft_rx_defer(rx, &call) : 0;

	if (rc == -WEFT_EAGAIN) {
		release_abandoned();
		rc = weft_rx_defer(rx, &call);
	}
	if (rc < 0) {
		weft_reply_error(rx, rc == -WEFT_EAGAIN ? current->overload_status : rc);
		return;
	}
	event = push_message(user, rx);
	if (call == NULL)
		return;
	if (event == NULL) {
		weft_call_reply(call, -WEFT_ENOMEM, NULL, 0);
		return;
	}
	event->call = call;
	add_unclaimed(event);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	const struct weft_error_info *error = weft_request_error();

	if (status < 0) {
		weft_set_error(-status, "the request failed: %s",
			       error && error->message ? error->message : weft_error_text(status));
		push(user, status, 0, "", 0);
	} else if (reply->len_bytes > COPY_MAX_BYTES) {
		push_message(user, reply);
	} else {
		push_copy(user, reply);
	}
}

int py_request(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns, uintptr_t handler,
	       struct weft_op **op)
{
	/* NOLINTNEXTLINE(performance-no-int-to-ptr): an id, never dereferenced */
	return weft_request(sender, data, len_bytes, deadline_ns, on_reply, (void *)handler, op);
}

int py_route_request(struct weft_route *route, const uint64_t *key, const void *data, size_t len_bytes,
		     uint64_t deadline_ns, uintptr_t handler, struct weft_op **op)
{
	/* NOLINTNEXTLINE(performance-no-int-to-ptr): an id, never dereferenced */
	void *user = (void *)handler;

	return key ? weft_route_request_key(route, *key, data, len_bytes, deadline_ns, on_reply, user, op)
		   : weft_route_request(route, data, len_bytes, deadline_ns, on_reply, user, op);
}

int py_reply(struct py_event *event, int status, const void *data, size_t len_bytes)
{
	struct weft_call *call = event->call;

	event->call = NULL;
	return weft_call_reply(call, status, data, len_bytes);
}

void py_on_readable(struct weft_subscriber *subscriber, void *user)
{
	struct py_reader *reader = user;

	(void)subscriber;
	if (reader->is_waiting)
		push((void *)reader->handler, 0, 0, "", 0); /* NOLINT(performance-no-int-to-ptr): an id */
	reader->is_waiting = false;
}

void py_on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender;
	(void)cause;
	if (event != WEFT_SENDER_WRITABLE)
		*(bool *)user = event == WEFT_SENDER_WAITING;
}

void py_on_done(int status, void *user)
{
	push(user, status, 0, "", 0);
}

void py_on_lock(struct weft_lock *lock, int status, void *user)
{
	push(user, status, weft_lock_token(lock), "", 0);
}

void py_on_registered(int status, const struct weft_instance *instance, void *user)
{
	push(user, status, instance != NULL ? instance->token : 0, "", 0);
}

void py_on_commit(int status, const struct weft_config_result *result, void *user)
{
	push(user, status, status == 0 ? result->revision : 0, "", 0);
}

void py_on_granted(int status, const struct weft_config_result *result, void *user)
{
	push(user, status, status == 0 ? result->lease : 0, "", 0);
}

int py_on_entry(const struct weft_config_entry *entry, void *user)
{
	size_t len_bytes = entry->value.type == WEFT_VALUE_NONE ? 0 : weft_value_encode(&entry->value, NULL, 0);
	struct py_event *event = push(user, 0, entry->revision, entry->path, len_bytes);

	if (event != NULL && len_bytes > 0)
		weft_value_encode(&entry->value, event->data, len_bytes);
	return 0;
}

void py_on_list_end(int status, uint64_t as_of, void *user)
{
	push(user, status < 0 ? status : 1, as_of, "", 0);
}

void py_on_change(int status, const struct weft_config_change *change, void *user)
{
	if (status < 0)
		push(user, status, 0, "", 0);
	else
		py_on_entry(&change->entry, user);
}

void py_on_registry(enum weft_registry_event kind, const struct weft_instance *instance, uint64_t revision, void *user)
{
	struct py_event *event = push(user, (int)kind, revision, "", instance != NULL ? sizeof *instance : 0);

	if (event != NULL && instance != NULL)
		memcpy(event->data, instance, sizeof *instance);
}

void py_on_control(struct weft_control *control, enum weft_control_event event, void *user)
{
	(void)control;
	if (event == WEFT_CONTROL_OTHER_CLUSTER)
		*(bool *)user = true;
}
