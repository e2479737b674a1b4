/* SPDX-License-Identifier: Apache-2.0 */
#include <weft_internal/host_settings.h>

#include <errno.h>
#include <poll.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft_internal/local_socket.h>

#define NAME "\0weft-host-settings"
#define ADDRESS_BYTES (offsetof(struct sockaddr_un, sun_path) + sizeof NAME - 1)
#define ANSWER_MS 1000
#define RETRY_US 100000

static const struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = NAME};

/* Any user can take the name. */
static bool is_trusted(int fd)
{
	struct ucred peer = {.uid = UINT32_MAX};
	struct weft_error_scope scope;
	unsigned int count = 0;
	uint32_t *uids = NULL;
	bool is_listed;

	weft_error_scope_begin(&scope);
	(void)weft__local_users_from_environment(&uids, &count);
	is_listed = weft__local_peer(fd, uids, count, &peer);
	weft_error_scope_end(&scope, 0);
	free(uids);
	return is_listed || peer.uid == 0 || peer.uid == geteuid();
}

static bool receive(int fd, struct weft__host_settings *out)
{
	while (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, ANSWER_MS) < 0 && errno == EINTR)
		continue;
	return recv(fd, out, sizeof *out, 0) > 0;
}

struct weft__host_settings weft__host_settings_get(void)
{
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	struct weft__host_settings settings = {0};

	if (fd < 0)
		return settings;
	if (connect(fd, (const struct sockaddr *)&address, ADDRESS_BYTES) == 0 &&
	    !(is_trusted(fd) && receive(fd, &settings)))
		weft_log(WEFT_LOG_WARN, "fallback",
			 "the host's network settings are ignored: weftd does not answer, or its user is not trusted");
	close(fd);
	return settings;
}

static void *serve(void *argument)
{
	const struct weft__host_settings_server *server = argument;
	struct pollfd listener = {.fd = server->fd, .events = POLLIN};

	while (poll(&listener, 1, -1) < 0 || !(listener.revents & POLLHUP)) {
		int fd = accept4(server->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);

		if (fd < 0) {
			usleep(RETRY_US); /* descriptors have run out */
			continue;
		}
		(void)send(fd, &server->settings, sizeof server->settings, MSG_NOSIGNAL);
		close(fd);
	}
	return NULL;
}

int weft__host_settings_serve(struct weft__host_settings_server *server, struct weft__host_settings settings)
{
	int rc;

	if (memcmp(&settings, &(struct weft__host_settings){0}, sizeof settings) == 0)
		return 0;
	server->settings = settings;
	server->fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (server->fd < 0 || bind(server->fd, (const struct sockaddr *)&address, ADDRESS_BYTES) < 0 ||
	    listen(server->fd, SOMAXCONN) < 0)
		rc = weft_set_error(weft_error_from_errno(errno), "cannot listen on @%s: %m", address.sun_path + 1);
	else
		rc = weft_thread_start(serve, server, 0, &server->thread);
	if (rc < 0 && server->fd >= 0)
		close(server->fd);
	server->is_running = rc == 0;
	return rc;
}

void weft__host_settings_stop(struct weft__host_settings_server *server)
{
	if (!server->is_running)
		return;
	shutdown(server->fd, SHUT_RDWR);
	pthread_join(server->thread, NULL);
	close(server->fd);
	server->is_running = false;
}
