/* SPDX-License-Identifier: Apache-2.0 */
#include "shm/handover.h"

#include "shm/attach.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/os.h>

static struct shm_path *path_of(struct weft_path *base)
{
	return WEFT_CONTAINER_OF(base, struct shm_path, base);
}

/* ---- sending ---- */

static void send_on_runner(struct weft_work_item *item, unsigned int events)
{
	struct shm_path *path = WEFT_CONTAINER_OF(item, struct shm_path, handover.send);
	shm_make_socket_fn *make = atomic_load_explicit(&path->handover.make, memory_order_relaxed);
	struct weft_hello note = {0};
	struct shm_wire wire;
	int fd;

	(void)events;
	if (!path->control_open || path->condemned || path->handover.is_sent)
		return;
	fd = make(path->device->opts.user, &path->base.peer, &note);
	shm_attach_wire(&wire, path->device, SHM_SOCKET);
	shm_hello_put(&wire, &note);
	if (fd >= 0) {
		path->handover.is_sent = shm_wire_send(path->control_fd, &wire, &fd, 1) == 0;
		close(fd);
	}
	if (path->handover.is_sent)
		return;
	wire.error = fd < 0 ? fd : -WEFT_EMFILE; /* the user has too many descriptors in flight */
	(void)shm_wire_send(path->control_fd, &wire, NULL, 0);
}

void shm_handover_init(struct shm_path *path)
{
	path->handover.send.run = send_on_runner;
	path->handover.fd = -1;
}

void shm_handover_send(struct weft_path *base, shm_make_socket_fn *make)
{
	struct shm_path *path = path_of(base);

	atomic_store_explicit(&path->handover.make, make, memory_order_relaxed);
	weft_work_post(path->device->opts.runner, &path->handover.send, 0);
}

/* ---- receiving ---- */

void shm_handover_await(struct weft_path *base, shm_take_socket_fn *take)
{
	struct shm_path *path = path_of(base);

	path->handover.take = take;
	/* release: pairs with the acquire in shm_handover_receive, which then overwrites the hello and fd */
	atomic_store_explicit(&path->handover.is_awaited, true, memory_order_release);
}

static int option_of(int fd, int name)
{
	int value = -1;
	socklen_t len = sizeof value;

	return getsockopt(fd, SOL_SOCKET, name, &value, &len) == 0 ? value : -1;
}

/* Closing any other kind of descriptor could block the worker. */
static bool is_udp_socket(int fd)
{
	int family = option_of(fd, SO_DOMAIN);

	return (family == AF_INET || family == AF_INET6) && option_of(fd, SO_TYPE) == SOCK_DGRAM &&
	       option_of(fd, SO_PROTOCOL) == IPPROTO_UDP;
}

int shm_handover_receive(struct shm_path *path, const struct shm_wire *wire, const int *fds, unsigned int fd_count)
{
	if (wire->error > 0 || fd_count != !wire->error || (fd_count && !is_udp_socket(fds[0])))
		return -WEFT_EPROTO;
	/* acquire: pairs with the release in shm_handover_await */
	if (!atomic_exchange_explicit(&path->handover.is_awaited, false, memory_order_acquire))
		return -WEFT_EPROTO;
	path->handover.fd = fd_count ? WEFT_CLOSE_ON_FORK(fcntl(fds[0], F_DUPFD_CLOEXEC, 0)) : wire->error;
	if (fd_count && path->handover.fd < 0)
		path->handover.fd = -WEFT_EMFILE;
	shm_hello_take(&path->theirs, wire);
	shm_notify_worker(path, SHM_NOTIFY_SOCKET);
	return 0;
}

void shm_handover_deliver(struct shm_path *path)
{
	struct weft_hello note = path->theirs;
	int fd = path->handover.fd;

	if (path->state != SHM_PATH_UP) /* shm_path_free closes it */
		return;
	path->handover.fd = -1;
	path->handover.take(path->port->base.user, fd, &note);
}
