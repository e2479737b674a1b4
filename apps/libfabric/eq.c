/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Event queues. The provider's control calls are all synchronous, so they hold only what the application writes.
 */
#include "provider.h"

#include <errno.h>
#include <poll.h>
#include <sys/eventfd.h>

struct wfi_eq {
	struct fid_eq fid;
	struct wfi_fabric *fabric;
	struct wfi_wait wait; /* its descriptor is readable while there are events */
	pthread_mutex_t lock;
	struct weft_list events;
};

struct wfi_event {
	struct weft_list link;
	uint32_t type;
	size_t len_bytes;
	unsigned char bytes[];
};

static struct wfi_eq *eq_of(void *fid)
{
	return WEFT_CONTAINER_OF(fid, struct wfi_eq, fid);
}

static ssize_t read_event(struct fid_eq *fid, uint32_t *type, void *buf, size_t len, uint64_t flags)
{
	struct wfi_eq *eq = eq_of(fid);
	struct wfi_event *event;
	eventfd_t count;
	ssize_t rc;

	pthread_mutex_lock(&eq->lock);
	event = WEFT_CONTAINER_OF(eq->events.next, struct wfi_event, link);
	rc = weft_list_empty(&eq->events) ? -FI_EAGAIN : len < event->len_bytes ? -FI_ETOOSMALL : 0;
	if (rc == 0) {
		*type = event->type;
		memcpy(buf, event->bytes, event->len_bytes);
		rc = (ssize_t)event->len_bytes;
		if (!(flags & FI_PEEK)) {
			free(weft_list_pop_front(&eq->events));
			eventfd_read(eq->wait.fd, &count);
		}
	}
	pthread_mutex_unlock(&eq->lock);
	return rc;
}

static ssize_t readerr(struct fid_eq *fid, struct fi_eq_err_entry *buf, uint64_t flags)
{
	(void)fid, (void)buf, (void)flags;
	return -FI_EAGAIN;
}

static ssize_t write_event(struct fid_eq *fid, uint32_t type, const void *buf, size_t len, uint64_t flags)
{
	struct wfi_eq *eq = eq_of(fid);
	struct wfi_event *event = len < INT32_MAX ? malloc(sizeof *event + len) : NULL;

	(void)flags;
	if (!event)
		return -FI_ENOMEM;
	event->type = type;
	event->len_bytes = len;
	memcpy(event->bytes, buf, len);
	pthread_mutex_lock(&eq->lock);
	weft_list_push_back(&eq->events, &event->link);
	eventfd_write(eq->wait.fd, 1);
	pthread_mutex_unlock(&eq->lock);
	return (ssize_t)len;
}

static bool await(struct wfi_eq *eq, int timeout_ms)
{
	return poll(&(struct pollfd){eq->wait.fd, POLLIN, 0}, 1, timeout_ms) > 0;
}

static ssize_t sread(struct fid_eq *fid, uint32_t *type, void *buf, size_t len, int timeout_ms, uint64_t flags)
{
	ssize_t rc;

	if (eq_of(fid)->wait.kind == FI_WAIT_NONE)
		return -FI_EINVAL;
	while ((rc = read_event(fid, type, buf, len, flags)) == -FI_EAGAIN && await(eq_of(fid), timeout_ms))
		continue;
	return rc;
}

static const char *describe(struct fid_eq *fid, int error, const void *data, char *buf, size_t len)
{
	(void)fid, (void)data;
	return wfi_strerror(error, buf, len);
}

int wfi_eq_trywait(struct fid *fid)
{
	return await(eq_of(fid), 0) ? -FI_EAGAIN : 0;
}

static int control(struct fid *fid, int command, void *argument)
{
	return wfi_wait_control(&eq_of(fid)->wait, command, argument);
}

static int close_eq(struct fid *fid)
{
	struct wfi_eq *eq = eq_of(fid);

	WEFT_LIST_FOR_EACH(link, &eq->events)
		free(link);
	close(eq->wait.fd);
	pthread_mutex_destroy(&eq->lock);
	atomic_fetch_sub_explicit(&eq->fabric->users, 1, memory_order_relaxed);
	free(eq);
	return 0;
}

static struct fi_ops fid_ops = WFI_FID_OPS(close_eq, WFI_ENOSYS, control);
static struct fi_ops_eq ops = {sizeof ops, read_event, readerr, write_event, sread, describe};

int wfi_eq_open(struct fid_fabric *fabric, struct fi_eq_attr *attr, struct fid_eq **out, void *context)
{
	struct wfi_eq *eq;
	int fd;

	if (!attr)
		return -FI_EINVAL;
	if (attr->wait_obj == FI_WAIT_SET || attr->wait_obj == FI_WAIT_MUTEX_COND || attr->wait_obj == FI_WAIT_POLLFD)
		return -FI_ENOSYS;
	fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK | EFD_SEMAPHORE);
	if (fd < 0)
		return -errno;
	eq = calloc(1, sizeof *eq);
	if (!eq) {
		close(fd);
		return -FI_ENOMEM;
	}
	eq->fid = (struct fid_eq){{FI_CLASS_EQ, context, &fid_ops}, &ops};
	eq->fabric = WEFT_CONTAINER_OF(fabric, struct wfi_fabric, fid);
	eq->wait = (struct wfi_wait){.kind = attr->wait_obj == FI_WAIT_UNSPEC ? FI_WAIT_FD : attr->wait_obj, .fd = fd};
	pthread_mutex_init(&eq->lock, NULL);
	weft_list_init(&eq->events);
	atomic_fetch_add_explicit(&eq->fabric->users, 1, memory_order_relaxed);
	*out = &eq->fid;
	return 0;
}
