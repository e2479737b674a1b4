/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member's door (wire/door.h): who is let in, and what they are told.
 */
#include "runner/front/front_private.h"

#include <errno.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/driver.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft/problem.h>

#define GUESTS_OF_A_PROCESS_MAX 128u
#define ACCEPTS_A_TURN 8
#define FILE_CHECK_NS (1000 * FRONT_MS)

/* view_fd may be -1. */
static bool say(struct front *front, int fd, Pb__Welcome *welcome, int view_fd)
{
	uint8_t packed[DOOR_WELCOME_MAX_BYTES];

	welcome->version = DOOR_VERSION;
	welcome->member = (char *)weft_node_name(front->node);
	return weft__door_send(fd, packed, pb__welcome__pack(welcome, packed), view_fd);
}

static int check(const struct front *front, int fd, struct ucred *who)
{
	unsigned int count = 0;

	if (!weft__door_trusts(&front->doors, fd, who))
		return weft_set_error(WEFT_EACCES, "to let that user in, add it to allowed_uids");
	if (front->guest_count == FRONT_CLIENTS_MAX)
		return weft_set_error(WEFT_EBUSY, "a member serves %d connections; start one more, as a client",
				      FRONT_CLIENTS_MAX);
	WEFT_LIST_FOR_EACH(at, &front->guests)
		count += who->pid && WEFT_CONTAINER_OF(at, struct guest, link)->who.pid == who->pid;
	if (count == GUESTS_OF_A_PROCESS_MAX)
		return weft_set_error(WEFT_EBUSY, "it has %u connections already", count);
	return 0;
}

static void offer_network(const struct front *front, Pb__Welcome *welcome, char own[DOOR_ADVERTISE_MAX + 1])
{
	const char *name = front->opts->shared_network, *advertise = front->opts->advertise;
	const char *listen = front->opts->node->listen;

	if (!name || strlen(name) > WEFT_NAME_MAX)
		return;
	*(front->has_credentials ? &welcome->secure_network : &welcome->network) = (char *)name;
	if (!advertise && weft_node_address(front->node, 0, own, DOOR_ADVERTISE_MAX + 1) == 0)
		advertise = own;
	/* The member's address is that of the shared network only if it listens nowhere else. */
	if (advertise && strlen(advertise) <= DOOR_ADVERTISE_MAX && listen && strcmp(listen, SHARED_ADDRESS) == 0)
		welcome->advertise = (char *)advertise;
}

static void let_in(struct front *front, int fd)
{
	Pb__Welcome welcome = PB__WELCOME__INIT;
	char address[DOOR_ADVERTISE_MAX + 1];
	struct guest *guest;
	struct ucred who;
	int rc = check(front, fd, &who);

	if (rc == 0)
		rc = weft__guest_open(front, fd, &who, &guest);
	if (rc != 0) {
		weft__front_complain(front, &who, weft_last_error());
		welcome.code = (uint32_t)-rc;
		say(front, fd, &welcome, -1);
		weft_socket_hang_up(fd);
		return;
	}
	welcome.channel = (char *)weft_channel_name(guest->channel);
	welcome.group = front->group;
	welcome.zone = (char *)front->opts->zone;
	welcome.grace_ns = front->opts->grace_ns;
	welcome.leads = weft__replica_leads(front->replica);
	welcome.current = weft__replica_is_current(front->replica);
	offer_network(front, &welcome, address);
	welcome.has_rules = front->opts->authorize != NULL;
	welcome.is_filtered = guest->view != NULL;
	if (!say(front, fd, &welcome,
		 guest->view ? weft__filtered_view_fd(guest->view->filtered) : weft__state_view_fd(front_state(front))))
		weft__guest_dismiss(guest);
}

static void on_knock(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct front *front = user;

	(void)events;
	for (unsigned int i = 0; i < ACCEPTS_A_TURN; i++) {
		int fd = WEFT_CLOSE_ON_FORK(accept4(watch->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK));

		if (fd < 0 && errno != EAGAIN) { /* it stays readable, and would keep the runner awake */
			weft_set_error(weft_error_from_errno(errno), "accept: %s", strerror(errno));
			weft__front_complain(front, &(struct ucred){0}, weft_last_error());
			(void)weft_worker_change_fd(front->worker, watch, 0);
		}
		if (fd < 0)
			return;
		let_in(front, fd);
	}
}

void weft__front_door_resume(struct front *front)
{
	if (front->door.fd >= 0 && !front->door.events)
		(void)weft_worker_change_fd(front->worker, &front->door, EPOLLIN);
}

/* Returns the socket. */
static int take_slot(struct front *front)
{
	struct weft__local_name *name = &front->socket_name;
	int lock, fd = weft__local_lock(front->doors.dir, WEFT__LOCAL_DIR_PRIVATE, true, &lock) ?: -WEFT_EADDRINUSE;

	name->uids = front->doors.uids;
	name->uid_count = front->doors.uid_count;
	if (lock >= 0 && weft__local_share(front->doors.dir, name->uids, name->uid_count) < 0)
		weft_log(WEFT_LOG_ERROR, "member", "%s", weft_last_error());
	weft__doors_add_named(&front->doors, weft_node_name(front->node));
	for (unsigned int slot = 0; fd == -WEFT_EADDRINUSE && slot < weft__doors_slots(&front->doors); slot++) {
		name->inode = 0;
		name->len = weft__door_address(&front->doors, slot, &name->address);
		fd = weft__local_listen(name, FRONT_CLIENTS_MAX);
	}
	weft__local_unlock(lock);
	if (fd != -WEFT_EADDRINUSE)
		return fd;
	return weft_set_error(
		WEFT_EADDRINUSE,
		"all %u sockets for members of cluster \"%s\" on this machine are taken: end one, or use another runtime_dir",
		DOOR_SLOTS, front->doors.cluster);
}

static int watch_socket(struct front *front, int fd)
{
	front->door = (struct weft_fd_watch){fd, EPOLLIN, on_knock, front, .lazy = true};
	return weft_worker_add_fd(front->worker, &front->door);
}

int weft__front_door_open(struct front *front)
{
	int fd = take_slot(front), rc;

	if (fd < 0)
		return fd;
	rc = watch_socket(front, fd);
	if (rc < 0)
		close(fd);
	return rc;
}

static void close_socket(struct front *front, const struct weft__local_name *name)
{
	weft_worker_remove_fd(front->worker, &front->door);
	weft__local_stop(name, front->door.fd);
	front->door.fd = -1;
}

void weft__front_door_shut(struct front *front)
{
	if (front->door.fd >= 0)
		close_socket(front, &front->socket_name);
}

static void restore_user_dirs(struct front *front)
{
	const struct doors *doors = &front->doors;

	if (!weft__local_has_lost_user_dir(doors->dir, doors->uids, doors->uid_count))
		return;
	if (weft__local_share(doors->dir, doors->uids, doors->uid_count) < 0)
		weft__front_complain(front, &(struct ucred){0}, weft_last_error());
	else
		weft_log(WEFT_LOG_WARN, "member", "recreated a user's subdirectory of %s, which had been removed",
			 doors->dir);
}

/* The node recreates the directory, and says so if it cannot. */
void weft__front_restore_socket(struct front *front, uint64_t now_ns)
{
	struct stat dir;
	int fd;

	if (!*front->doors.dir || front->door.fd < 0 || now_ns < front->file_check_ns)
		return;
	front->file_check_ns = now_ns + FILE_CHECK_NS;
	if (lstat(front->doors.dir, &dir) < 0 || dir.st_uid != geteuid() || dir.st_mode & 022)
		return;
	restore_user_dirs(front);
	if (!weft__local_has_lost_file(&front->socket_name))
		return;
	fd = take_slot(front);
	if (fd < 0) {
		weft__front_complain(front, &(struct ucred){0}, weft_last_error());
		return;
	}
	close_socket(front, NULL);
	if (watch_socket(front, fd) == 0) {
		weft_log(WEFT_LOG_WARN, "member", "recreated the socket %s, which had been removed",
			 front->socket_name.address.sun_path);
		return;
	}
	weft_log(WEFT_LOG_ERROR, "member", "no process can connect until a restart: %s", weft_last_error());
	weft_problem_raise(WEFT_PROBLEM_CRITICAL, "weftd", "socket", WEFT_NEVER,
			   "is gone, so no process can connect: restart weftd");
	close(fd);
	front->door.fd = -1;
}
