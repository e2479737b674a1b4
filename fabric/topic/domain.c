/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The numbered sockets of a domain.
 */
#include "topic/domain.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft_internal/saved_recordings.h>

static int check_name(const char *what, const char *name)
{
	if (!weft__local_is_name(name, WEFT_NAME_MAX))
		return weft_set_error(WEFT_EINVAL, "%s \"%.64s\": a name is 1 to %d of [A-Za-z0-9._-]", what, name,
				      WEFT_NAME_MAX);
	return 0;
}

int weft__topic_domain_init(struct topic_domain *domain, const struct weft_topics_opts *opts, const char *member)
{
	const char *cluster = weft__local_setting(opts->cluster, "WEFT_CLUSTER", "weft");
	const char *dir = weft__local_setting(opts->runtime_dir, "WEFT_RUNTIME_DIR", "");
	int rc;

	*domain = (struct topic_domain){.fd = -1};
	member = member ? member : "";
	if (check_name("cluster", cluster) < 0 || check_name("member", member) < 0)
		return -WEFT_EINVAL;
	if (strlen(dir) >= sizeof domain->dir)
		return weft_set_error(WEFT_EINVAL, "directory %s is too long for a socket's path", dir);
	snprintf(domain->dir, sizeof domain->dir, "%s", dir);
	domain->id = weft__topic_domain_id(cluster, member);
	rc = weft__local_users(opts->allowed_uids, opts->allowed_uid_count, &domain->uids, &domain->uid_count);
	if (rc == 0 && weft__local_find_user_dir(dir, &domain->user_dir)) {
		/* The bridge forwards between sessions that refuse each other's user. It cannot interpret a container's ids. */
		domain->uids[0] = UINT32_MAX;
		domain->uid_count = 1;
		return 0;
	}
	return rc < 0 || opts->allowed_uids ? rc
					    : weft__local_users_from_environment(&domain->uids, &domain->uid_count);
}

/* Beside the sockets of nodes, whose names have no '@'. */
static struct weft__local_name slot_name(const struct topic_domain *domain, uint32_t uid, unsigned int slot)
{
	struct weft__local_name name = {.is_in_user_dir = *domain->user_dir.path};
	const char *dir = name.is_in_user_dir && slot != TOPIC_BRIDGE_SLOT ? domain->user_dir.path : domain->dir;
	char other_dir[WEFT__LOCAL_PATH_BYTES];

	if (*dir && !name.is_in_user_dir && uid != domain->uids[0]) {
		weft__local_user_path(other_dir, dir, uid);
		dir = other_dir;
	}
	if (slot == TOPIC_BRIDGE_SLOT) {
		name.uids = domain->uids;
		name.uid_count = domain->uid_count;
	}
	name.len = weft__local_address(&name.address, dir, uid, "@%016" PRIx64 "@%u", domain->id, slot);
	return name;
}

bool weft__topic_domain_has_lost_file(const struct topic_domain *domain)
{
	return domain->fd >= 0 && weft__local_has_lost_file(&domain->name);
}

void weft__topic_domain_stop_listening(struct topic_domain *domain)
{
	if (domain->fd >= 0)
		weft__local_stop(&domain->name, domain->fd);
	domain->fd = -1;
}

void weft__topic_domain_fini(struct topic_domain *domain)
{
	weft__topic_domain_stop_listening(domain);
	free(domain->uids);
	*domain = (struct topic_domain){.fd = -1};
}

/* Returns the socket. It also removes the files that killed processes have left in the other slots. */
static int take_slot(struct topic_domain *domain, bool is_bridge)
{
	unsigned int slots = is_bridge ? TOPIC_BRIDGE_SLOT + 1 : TOPIC_SLOTS;
	int fd = -WEFT_EADDRINUSE;

	for (unsigned int slot = 0; slot < slots && (*domain->dir || fd == -WEFT_EADDRINUSE); slot++) {
		struct weft__local_name name = slot_name(domain, geteuid(), slot);

		if (slot == TOPIC_BRIDGE_SLOT && name.is_in_user_dir)
			continue;
		if (fd != -WEFT_EADDRINUSE || (slot == TOPIC_BRIDGE_SLOT && !is_bridge)) {
			weft__local_remove_stale(&name);
			continue;
		}
		fd = weft__local_listen(&name, SOMAXCONN);
		domain->name = name;
		domain->slot = slot;
	}
	if (fd != -WEFT_EADDRINUSE)
		return fd;
	if (is_bridge)
		return weft_set_error_static(WEFT_EADDRINUSE,
					     "topics: another member with this name runs on this host");
	return weft_set_error(WEFT_ENOSPC,
			      "topics: this host has %u sessions already; let publishers and subscribers share one",
			      TOPIC_SLOTS - 1);
}

int weft__topic_domain_listen(struct topic_domain *domain, bool is_bridge)
{
	const char *dir = *domain->user_dir.path ? domain->user_dir.path : domain->dir;
	int lock, fd = weft__local_lock(dir, WEFT__LOCAL_DIR_EXISTING, !domain->has_tried, &lock)
			       ?: take_slot(domain, is_bridge);

	weft__local_unlock(lock);
	domain->has_tried = true;
	if (fd < 0)
		return fd;
	domain->fd = fd;
	return 0;
}

int weft__topic_domain_connect(const struct topic_domain *domain, int (*found)(int fd, unsigned int slot, void *user),
			       void *user)
{
	/* In a runtime directory, sessions of different users meet only through the bridge. */
	unsigned int count = TOPIC_SLOTS * (*domain->dir && domain->slot != TOPIC_BRIDGE_SLOT ? 1 : domain->uid_count);
	int fd = -1, rc = 0;
	struct ucred peer;

	for (unsigned int i = 0; rc == 0 && i < count; i++) {
		struct weft__local_name name = slot_name(domain, domain->uids[i / TOPIC_SLOTS], i % TOPIC_SLOTS);
		bool is_other_user = *domain->dir && i >= TOPIC_SLOTS;

		if (i == domain->slot)
			continue;
		if (fd < 0 && (fd = weft__local_socket()) < 0)
			return fd;
		if (is_other_user ? !weft__local_connect_nofollow(fd, name.address.sun_path)
				  : connect(fd, (struct sockaddr *)&name.address, name.len) < 0)
			continue;
		if (is_other_user && !weft__local_peer(fd, &domain->uids[i / TOPIC_SLOTS], 1, &peer))
			close(fd); /* a hard link to another user's socket */
		else
			rc = found(fd, i % TOPIC_SLOTS, user);
		fd = -1;
	}
	if (fd >= 0)
		close(fd);
	return rc;
}

int64_t weft__topic_domain_bridge_user(const struct topic_domain *domain)
{
	static const char prefix[] = " @weft/";
	FILE *sockets = *domain->dir ? NULL : fopen("/proc/net/unix", "re");
	char line[256], suffix[32];
	int64_t found = -1;

	if (!sockets)
		return -1;
	snprintf(suffix, sizeof suffix, "/@%016" PRIx64 "@%u\n", domain->id, TOPIC_BRIDGE_SLOT);
	while (found < 0 && fgets(line, sizeof line, sockets)) {
		char *name = strstr(line, prefix), *end = NULL;
		uint32_t uid = name ? (uint32_t)strtoul(name + strlen(prefix), &end, 10) : 0;

		if (end && strcmp(end, suffix) == 0)
			found = uid;
	}
	fclose(sockets);
	return found;
}

pid_t weft__topic_domain_peer(const struct topic_domain *domain, int fd, uint32_t *uid)
{
	struct ucred peer;
	const uint32_t own_and_owner[] = {geteuid(), domain->user_dir.owner_uid};
	bool is_allowed = *domain->user_dir.path ? weft__local_peer(fd, own_and_owner, 2, &peer)
						 : weft__local_peer(fd, domain->uids, domain->uid_count, &peer);

	*uid = peer.uid;
	return is_allowed ? peer.pid : -1;
}

bool weft__topic_domain_is_alive(int fd, pid_t pid)
{
	/* The socket alone does not tell: a forked child may keep it open. */
	int pid_fd = weft_under_valgrind() ? -1 : (int)syscall(SYS_pidfd_open, pid, 0);
	struct pollfd fds[] = {{.fd = pid_fd, .events = POLLIN}, {.fd = fd, .events = POLLRDHUP}};
	bool is_alive = fd >= 0 && (kill(pid, 0) == 0 || errno != ESRCH) && poll(fds, 2, 0) == 0;

	if (pid_fd >= 0)
		close(pid_fd);
	return is_alive;
}

ssize_t weft__topic_domain_read(int fd, void *buffer, size_t size_bytes)
{
	ssize_t len = recv(fd, buffer, size_bytes, 0);

	/* A peer that closes with unread input causes one reset, ahead of what it has sent. */
	return len < 0 && errno == ECONNRESET ? recv(fd, buffer, size_bytes, 0) : len;
}
