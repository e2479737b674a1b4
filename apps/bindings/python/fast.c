/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The type FastPath: small messages, requests and replies on a node that no other thread or task is using. A call that meets
 * anything else, an error included, does nothing and returns None. The general path in Python then repeats it and explains.
 *
 * While it holds the loop's lock it creates no container, because the garbage collector could then run a finalizer that calls weft.
 */
#define Py_LIMITED_API 0x030b0000
#include <Python.h>
#include <structmember.h>

#include "events.h"
#include "fast.h"

#include <string.h>
#include <weft/topic.h>

/* As in _views.py and _loop.py. */
#define COPY_MAX_BYTES (64 << 10)
#define CALLER_TURN_NS 1000000

/* What it shares with its Loop, in the order of the constructor's arguments. */
enum shared { ACQUIRE, RELEASE, INSIDE, CONTENDERS, DEFERRED, SLEEPERS, QUEUES, CLOSERS, SHARED_COUNT };

struct fast_path {
	PyObject head;
	struct py_loop *loop;
	PyObject *shared[SHARED_COUNT];
	char is_shut, is_turning, has_turned;
};

static PyObject *without_waiting, *append_name, *appendleft_name, *popleft_name;

static bool is_alone(const struct fast_path *fast)
{
	return !fast->is_shut && !PySet_Size(fast->shared[CONTENDERS]) && !PyDict_Size(fast->shared[SLEEPERS]) &&
	       !PyObject_Size(fast->shared[DEFERRED]);
}

/* Takes a call's result. */
static bool is_true(PyObject *result)
{
	bool is = result == Py_True;

	if (!result)
		PyErr_Clear();
	Py_XDECREF(result);
	return is;
}

static bool enter(struct fast_path *fast)
{
	PyObject *thread;
	int is_inside;

	if (!is_alone(fast) || !(thread = PyLong_FromUnsignedLong(PyThread_get_thread_ident())))
		return is_true(NULL);
	is_inside = PySet_Contains(fast->shared[INSIDE], thread);
	Py_DECREF(thread);
	if (is_inside || !is_true(PyObject_Call(fast->shared[ACQUIRE], without_waiting, NULL)))
		return false;
	py_enter(fast->loop);
	return true;
}

static void leave(struct fast_path *fast)
{
	PyErr_Clear(); /* what could not be allocated is left to the general path */
	is_true(PyObject_CallNoArgs(fast->shared[RELEASE]));
}

/* Moves the events to their queues. False if one is left for Loop.turn. */
static bool dispatch(struct fast_path *fast)
{
	for (struct py_event *event; (event = py_peek(fast->loop));) {
		PyObject *handler = event->handler ? PyLong_FromSize_t(event->handler) : NULL;
		PyObject *queue = handler ? PyDict_GetItem(fast->shared[QUEUES], handler) : NULL;
		PyObject *address = queue ? PyLong_FromVoidPtr(event) : NULL;
		PyObject *result = address ? PyObject_CallMethodObjArgs(queue, append_name, address, NULL) : NULL;

		Py_XDECREF(handler);
		Py_XDECREF(address);
		if (!result)
			return is_true(NULL);
		Py_DECREF(result);
		py_next(fast->loop);
	}
	return true;
}

/* Runs the worker once; from the second time on it may sleep, without the GIL. False: it is time for the general path. */
static bool turn(struct fast_path *fast, uint64_t *end_ns, bool may_wait)
{
	PyThreadState *state;
	uint64_t now_ns;

	fast->has_turned = true;
	if (!*end_ns) {
		*end_ns = 1;
		py_poll(fast->loop);
		return dispatch(fast);
	}
	now_ns = py_now();
	if (*end_ns == 1)
		*end_ns = now_ns + CALLER_TURN_NS;
	if (!may_wait || now_ns >= *end_ns || !is_alone(fast))
		return false;
	fast->is_turning = true;
	state = PyEval_SaveThread();
	py_turn(fast->loop, *end_ns - now_ns, true);
	PyEval_RestoreThread(state);
	fast->is_turning = false;
	return dispatch(fast);
}

static struct py_event *event_at(PyObject *queue, Py_ssize_t index)
{
	PyObject *address = PySequence_GetItem(queue, index);
	struct py_event *event = address ? PyLong_AsVoidPtr(address) : NULL;

	Py_XDECREF(address);
	return event;
}

static struct py_event *first_of(PyObject *queue)
{
	return PyObject_Size(queue) > 0 ? event_at(queue, 0) : NULL;
}

static void remove_first(PyObject *queue)
{
	is_true(PyObject_CallMethodObjArgs(queue, popleft_name, NULL));
}

/* Moves to the front the oldest message of the client whose turn it is. Returns the first event then. */
static struct py_event *promote_next(PyObject *queue, struct py_event *oldest)
{
	struct weft_call *next = oldest->call ? weft_call_next(oldest->call) : NULL;
	struct py_event *request = NULL, *first;
	Py_ssize_t last, index = 0;
	PyObject *address, *result;

	if (next == oldest->call)
		return oldest;
	last = PyObject_Size(queue) - 1;
	while (last > 0 && (request = event_at(queue, last)) && request->call != next)
		last--;
	if (last <= 0 || !request) /* it has yet to be dispatched */
		return oldest;
	while ((first = event_at(queue, index)) && strcmp(first->text, request->text) != 0)
		index++;
	address = PySequence_GetItem(queue, index);
	result = address ? PyObject_CallMethodObjArgs(queue, appendleft_name, address, NULL) : NULL;
	if (result && PySequence_DelItem(queue, index + 1) < 0) {
		PyErr_Clear();
		remove_first(queue);
	}
	Py_XDECREF(address);
	Py_XDECREF(result);
	PyErr_Clear();
	return first_of(queue);
}

/* Returns the queue's first event if its data is to be copied. */
static struct py_event *await_small(struct fast_path *fast, PyObject *queue, bool may_wait)
{
	struct py_event *event;
	uint64_t end_ns = 0;

	while (!(event = first_of(queue)))
		if (!turn(fast, &end_ns, may_wait))
			return NULL;
	event = promote_next(queue, event);
	return event->status || event->len_bytes > COPY_MAX_BYTES || !py_event_claim(event) ? NULL : event;
}

/* As enter, and borrows the data if it is small. */
static bool enter_with(struct fast_path *fast, PyObject *data, Py_buffer *view)
{
	if (PyObject_GetBuffer(data, view, PyBUF_SIMPLE) < 0)
		return is_true(NULL);
	if (view->len <= COPY_MAX_BYTES && enter(fast))
		return true;
	PyBuffer_Release(view);
	return false;
}

static PyObject *leave_with(struct fast_path *fast, Py_buffer *view, bool is_done)
{
	leave(fast);
	PyBuffer_Release(view);
	return Py_NewRef(is_done ? Py_True : Py_None);
}

static void *address_in(PyObject *dict, PyObject *key)
{
	PyObject *address = PyDict_GetItem(dict, key);

	return address ? PyLong_AsVoidPtr(address) : NULL;
}

/* The C object of a handle that is open. */
static void *object_of(const struct fast_path *fast, PyObject *key, PyObject *address)
{
	return PyDict_GetItem(fast->shared[CLOSERS], key) ? PyLong_AsVoidPtr(address) : NULL;
}

#define METHOD(name) \
	static PyObject *name(struct fast_path *fast, PyObject *const *args, Py_ssize_t count __attribute__((unused)))

/* send(senders, peer, data) -> True */
METHOD(fast_send)
{
	struct weft_sender *sender;
	Py_buffer view;

	if (!enter_with(fast, args[2], &view))
		Py_RETURN_NONE;
	sender = address_in(args[0], args[1]);
	if (!sender || weft_send(sender, view.buf, (size_t)view.len) < 0)
		return leave_with(fast, &view, false);
	if (!fast->has_turned) /* in place of the background thread, which would take the lock away */
		turn(fast, &(uint64_t){0}, false);
	return leave_with(fast, &view, true);
}

/* Takes its arguments. Py_BuildValue costs several times as much. */
static PyObject *triple(PyObject *first, PyObject *second, PyObject *third)
{
	PyObject *tuple = third ? PyTuple_Pack(3, first, second, third) : NULL;

	Py_DECREF(first);
	Py_DECREF(second);
	Py_XDECREF(third);
	return tuple;
}

/* receive(queue, may_wait) -> (peer, data, the event of a request or 0) */
METHOD(fast_receive)
{
	PyObject *peer = NULL, *data = NULL;
	struct py_event *event;

	if (!enter(fast))
		Py_RETURN_NONE;
	event = await_small(fast, args[0], args[1] == Py_True);
	if (event && (peer = PyUnicode_DecodeUTF8(event->text, (Py_ssize_t)strlen(event->text), "replace")) &&
	    (data = PyBytes_FromStringAndSize(event->data, (Py_ssize_t)event->len_bytes))) {
		remove_first(args[0]);
		if (event->loan) /* a request that waits for its reply must not use up the window */
			weft_loan_release(event->loan);
		event->loan = NULL;
		if (!event->call) {
			py_event_free(event);
			event = NULL;
		}
	}
	leave(fast);
	if (data)
		return triple(peer, data, PyLong_FromVoidPtr(event));
	Py_XDECREF(peer);
	Py_RETURN_NONE;
}

/* select(queue) -> the address of the next event, which is then the first. The caller holds the lock, and the queue is not empty. */
METHOD(fast_select)
{
	(void)fast;
	return PyLong_FromVoidPtr(promote_next(args[0], first_of(args[0])));
}

/* request(senders, peer, data, deadline, handler, queue) -> the reply, or the address of the weft_op that still waits for it */
METHOD(fast_request)
{
	struct weft_sender *sender;
	struct weft_op *op = NULL;
	PyObject *result = NULL;
	struct py_event *event;
	Py_buffer view;

	if (!enter_with(fast, args[2], &view))
		Py_RETURN_NONE;
	sender = address_in(args[0], args[1]);
	if (!sender || py_request(sender, view.buf, (size_t)view.len, PyLong_AsUnsignedLongLong(args[3]),
				  PyLong_AsSize_t(args[4]), &op) < 0)
		return leave_with(fast, &view, false);
	event = await_small(fast, args[5], true);
	if (event && (result = PyBytes_FromStringAndSize(event->data, (Py_ssize_t)event->len_bytes))) {
		remove_first(args[5]);
		py_event_free(event);
	} else {
		PyErr_Clear();
		result = PyLong_FromVoidPtr(op);
	}
	leave(fast);
	PyBuffer_Release(&view);
	return result ? result : PyErr_NoMemory();
}

/* reply(key, event, data) -> True, or the status of a reply that has failed */
METHOD(fast_reply)
{
	struct py_event *event;
	Py_buffer view;
	int rc;

	if (!enter_with(fast, args[2], &view))
		Py_RETURN_NONE;
	event = object_of(fast, args[0], args[1]);
	rc = event ? py_reply(event, 0, view.buf, (size_t)view.len) : 0;
	if (!event)
		return leave_with(fast, &view, false);
	py_event_free(event);
	PyDict_DelItem(fast->shared[CLOSERS], args[0]);
	Py_DECREF(leave_with(fast, &view, true));
	return rc < 0 ? PyLong_FromLong(rc) : Py_NewRef(Py_True);
}

/* publish(key, publisher, data) -> True */
METHOD(fast_publish)
{
	struct weft_publisher *publisher;
	uint64_t end_ns = 0;
	Py_buffer view;

	if (!enter_with(fast, args[2], &view))
		Py_RETURN_NONE;
	publisher = object_of(fast, args[0], args[1]);
	if (!publisher || weft_publish(publisher, view.buf, (size_t)view.len) < 0)
		return leave_with(fast, &view, false);
	turn(fast, &end_ns, false);
	return leave_with(fast, &view, true);
}

/* next(key, reader, queue, may_wait) -> (topic, data, sequence, missed) */
METHOD(fast_next)
{
	const struct weft_topic_message *message = NULL;
	PyObject *topic = NULL, *data = NULL;
	unsigned long long sequence = 0, missed = 0;
	struct py_reader *reader;
	uint64_t end_ns = 0;

	if (!enter(fast))
		Py_RETURN_NONE;
	reader = object_of(fast, args[0], args[1]);
	while (reader && py_reader_peek(reader) == -WEFT_ETIMEDOUT && turn(fast, &end_ns, args[3] == Py_True))
		for (struct py_event *event; (event = first_of(args[2])); py_event_free(event))
			remove_first(args[2]);
	if (reader && (message = reader->message) && message->len_bytes <= COPY_MAX_BYTES &&
	    (topic = PyUnicode_DecodeUTF8(message->topic, (Py_ssize_t)strlen(message->topic), "replace")) &&
	    (data = PyBytes_FromStringAndSize(message->data, (Py_ssize_t)message->len_bytes))) {
		sequence = message->sequence;
		missed = message->missed;
		reader->message = NULL;
	}
	leave(fast);
	if (data)
		return Py_BuildValue("NNKK", topic, data, sequence, missed);
	Py_XDECREF(topic);
	Py_RETURN_NONE;
}

static PyObject *create(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
	struct fast_path *fast;

	if (PyTuple_Size(arguments) != 1 + SHARED_COUNT)
		return PyErr_Format(PyExc_TypeError, "FastPath takes a py_loop and %d objects", SHARED_COUNT);
	fast = (struct fast_path *)PyType_GenericNew(type, arguments, keywords);
	if (!fast)
		return NULL;
	fast->loop = PyLong_AsVoidPtr(PyTuple_GetItem(arguments, 0));
	for (int i = 0; i < SHARED_COUNT; i++)
		fast->shared[i] = Py_NewRef(PyTuple_GetItem(arguments, 1 + i));
	return &fast->head;
}

static int traverse(PyObject *self, visitproc visit, void *arg)
{
	Py_VISIT(Py_TYPE(self));
	for (int i = 0; i < SHARED_COUNT; i++)
		Py_VISIT(((struct fast_path *)self)->shared[i]);
	return 0;
}

static void destroy(PyObject *self)
{
	PyObject *type = (PyObject *)Py_TYPE(self);

	PyObject_GC_UnTrack(self);
	for (int i = 0; i < SHARED_COUNT; i++)
		Py_XDECREF(((struct fast_path *)self)->shared[i]);
	PyObject_GC_Del(self);
	Py_DECREF(type);
}

#define ENTRY(name)                                                                  \
	{                                                                            \
#name, (PyCFunction)(void (*)(void))fast_##name, METH_FASTCALL, NULL \
	}
#define FLAG(name)                                                       \
	{                                                                \
#name, T_BOOL, offsetof(struct fast_path, name), 0, NULL \
	}

PyObject *py_fast_path_type(void)
{
	static PyMethodDef methods[] = {ENTRY(send),    ENTRY(receive), ENTRY(request), ENTRY(reply),
					ENTRY(publish), ENTRY(next),    ENTRY(select),  {0}};
	static PyMemberDef members[] = {FLAG(is_shut), FLAG(is_turning), FLAG(has_turned), {0}};
	static PyType_Slot slots[] = {{Py_tp_new, create},      {Py_tp_dealloc, destroy}, {Py_tp_traverse, traverse},
				      {Py_tp_methods, methods}, {Py_tp_members, members}, {0}};
	static PyType_Spec spec = {.name = "weft._readonly.FastPath",
				   .basicsize = sizeof(struct fast_path),
				   .flags = Py_TPFLAGS_HAVE_GC,
				   .slots = slots};

	without_waiting = PyTuple_Pack(1, Py_False);
	append_name = PyUnicode_InternFromString("append");
	popleft_name = PyUnicode_InternFromString("popleft");
	appendleft_name = PyUnicode_InternFromString("appendleft");
	return without_waiting && append_name && appendleft_name && popleft_name ? PyType_FromSpec(&spec) : NULL;
}
