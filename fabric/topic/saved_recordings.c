/* SPDX-License-Identifier: Apache-2.0 */
#include <weft_internal/saved_recordings.h>

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/replace_file.h>

#define SHARED_DIR SAVED_RECORDINGS_SHARED_DIR
#define SERVICE_DIR SAVED_RECORDINGS_SERVICE_DIR
#define SYSTEM_DATA_DIR "/var/lib/weft" /* its owner runs the system's weftd */
#define LIST "recordings"
#define MARKERS "unrecorded"
#define MARKERS_MODE 01777 /* all users add markers, and the owner can delete them */
#define PREFIX_BYTES 40
#define PATH_BYTES SAVED_RECORDINGS_PATH_BYTES
#define OPEN_FLAGS (O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
#define INITIAL_NETNS_COOKIE 1
#ifndef SO_NETNS_COOKIE
#define SO_NETNS_COOKIE 71
#endif

/* Abstract sockets reach as far as the network namespace. Only the initial one is the same after a reboot. */
static uint64_t network_namespace(void)
{
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	socklen_t len = sizeof(uint64_t);
	struct stat namespace = {0};
	uint64_t cookie = 0;
	char boot[40] = "";

	if (fd >= 0) {
		(void)getsockopt(fd, SOL_SOCKET, SO_NETNS_COOKIE, &cookie, &len);
		close(fd);
	}
	if (!cookie) /* before Linux 5.14 */
		return stat("/proc/self/ns/net", &namespace) == 0 ? namespace.st_ino : 0;
	fd = cookie == INITIAL_NETNS_COOKIE ? -1 : open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		cookie += read(fd, boot, sizeof boot - 1) > 0 ? weft_hash_string(boot) : 0;
		close(fd);
	}
	return cookie;
}

/* Of the names in the shared directory. Their ends are random, or another user could take a name first. */
static void shared_prefix(const char *kind, uint64_t domain, const char *dir, char out[PREFIX_BYTES])
{
	uint64_t scope = *dir ? weft_siphash((const uint64_t[2]){0}, dir, strlen(dir)) : network_namespace();

	snprintf(out, PREFIX_BYTES, "weft-%s-%016" PRIx64 "-", kind, domain + scope);
}

/* A container sees only this one. */
static void runtime_path(const char *kind, uint64_t domain, const char *dir, char out[PATH_BYTES])
{
	snprintf(out, PATH_BYTES, "%s/@%016" PRIx64 "@%s", dir, domain, kind);
}

/* Nothing cleans that directory, so other users' daemons keep out of it. */
static bool owns_service_dir(void)
{
	struct stat dir;

	return stat(SERVICE_DIR, &dir) == 0 && dir.st_uid == geteuid();
}

/* The next file of that type with that prefix. */
static bool next_shared(DIR *shared, const char *shared_dir, const char *prefix, mode_t type, char path[PATH_BYTES],
			struct stat *file)
{
	for (const struct dirent *entry; shared && (entry = readdir(shared));) {
		if (strncmp(entry->d_name, prefix, strlen(prefix)) != 0)
			continue;
		snprintf(path, PATH_BYTES, "%s/%s", shared_dir, entry->d_name);
		if (lstat(path, file) == 0 && (file->st_mode & S_IFMT) == type)
			return true;
	}
	return false;
}

static int failed(const char *verb, const char *path)
{
	return weft_set_error(weft_error_from_errno(errno), "cannot %s %s: %s", verb, path, strerror(errno));
}

static int delete_file(const char *path)
{
	return unlink(path) == 0 || errno == ENOENT || errno == EROFS ? 0 : failed("delete", path);
}

/* A sync would hold up the overlay's thread, so a file that has the data only gets a new time. */
static bool touch_if_equal(const char *path, const void *data, size_t len_bytes)
{
	char *saved = malloc(len_bytes + 1);
	int fd = saved ? open(path, OPEN_FLAGS) : -1;
	bool is_equal = fd >= 0 && read(fd, saved, len_bytes + 1) == (ssize_t)len_bytes &&
			memcmp(saved, data, len_bytes) == 0 && fchmod(fd, 0644) == 0 && futimens(fd, NULL) == 0;

	if (fd >= 0)
		close(fd);
	free(saved);
	return is_equal;
}

/* Completes the draft's name, which ends with XXXXXX; path may be draft. The file becomes readable for all only when it is whole. */
static int create(char *draft, const char *path, const void *data, size_t len_bytes)
{
	int fd = mkostemp(draft, O_CLOEXEC), rc = 0;

	if (fd < 0)
		return failed("write", path);
	errno = ENOSPC; /* for a short write */
	if (write(fd, data, len_bytes) != (ssize_t)len_bytes || fchmod(fd, 0644) < 0) {
		rc = failed("write", path);
		unlink(draft);
	}
	rc = rc ?: weft__replace_file(fd, AT_FDCWD, draft, path);
	close(fd);
	return rc;
}

/* For a list that could not be replaced. Its time outdates the markers that weftd has read but cannot delete: see unsent.c. */
static void renew_time(const char *path)
{
	(void)utimensat(AT_FDCWD, path, NULL, AT_SYMLINK_NOFOLLOW);
}

static int write_shared(const char *shared_dir, const char *prefix, const void *data, size_t len_bytes)
{
	char newest[PATH_BYTES] = "", path[PATH_BYTES];
	DIR *shared = opendir(shared_dir);
	bool is_saved = !len_bytes;
	struct stat file;
	int rc = 0;

	while (!is_saved && next_shared(shared, shared_dir, prefix, S_IFREG, newest, &file))
		is_saved = file.st_uid == geteuid() && touch_if_equal(newest, data, len_bytes);
	if (!is_saved) {
		snprintf(newest, sizeof newest, "%s/%sXXXXXX", shared_dir, prefix);
		rc = create(newest, newest, data, len_bytes);
		is_saved = rc == 0;
	}
	if (!shared)
		return rc;
	rewinddir(shared);
	while (next_shared(shared, shared_dir, prefix, S_IFREG, path, &file)) {
		if (file.st_uid != geteuid() || strcmp(path, newest) == 0)
			continue;
		if (is_saved)
			rc = delete_file(path) ?: rc;
		else
			renew_time(path);
	}
	closedir(shared);
	return rc;
}

static int write_runtime(const char *path, const void *data, size_t len_bytes)
{
	char draft[PATH_BYTES + 8];
	int rc;

	if (!len_bytes)
		return delete_file(path);
	snprintf(draft, sizeof draft, "%s.XXXXXX", path);
	rc = touch_if_equal(path, data, len_bytes) ? 0 : create(draft, path, data, len_bytes);
	if (rc < 0)
		renew_time(path);
	return rc;
}

enum place { IN_SHARED_DIR, IN_SERVICE_DIR, IN_RUNTIME_DIR };

static const char *const shared_dirs[] = {[IN_SHARED_DIR] = SHARED_DIR, [IN_SERVICE_DIR] = SERVICE_DIR};

/* Iterates over a domain's directories of markers. A container sees only the last, and only the others outlast a reboot. */
struct marker_dirs {
	DIR *shared;
	enum place place; /* of the current one */
	char prefix[PREFIX_BYTES], runtime[PATH_BYTES];
	DIR *current;
	char path[PATH_BYTES];
	bool is_own;
};

static void begin_marker_dirs(struct marker_dirs *dirs, uint64_t domain, const char *dir)
{
	*dirs = (struct marker_dirs){.shared = opendir(SHARED_DIR)};
	shared_prefix(MARKERS, domain, dir, dirs->prefix);
	if (*dir)
		runtime_path(MARKERS, domain, dir, dirs->runtime);
}

static bool open_marker_dir(struct marker_dirs *dirs)
{
	int fd = open(dirs->path, OPEN_FLAGS | O_DIRECTORY);
	struct stat file;

	dirs->is_own = fd >= 0 && fstat(fd, &file) == 0 && file.st_uid == geteuid();
	dirs->current = fd >= 0 ? fdopendir(fd) : NULL;
	if (fd >= 0 && !dirs->current)
		close(fd);
	return dirs->current;
}

/* Call it until it returns false, which closes everything. */
static bool next_marker_dir(struct marker_dirs *dirs)
{
	struct stat file;

	if (dirs->current)
		closedir(dirs->current);
	while (dirs->place != IN_RUNTIME_DIR) {
		while (next_shared(dirs->shared, shared_dirs[dirs->place], dirs->prefix, S_IFDIR, dirs->path, &file))
			if (open_marker_dir(dirs))
				return true;
		if (dirs->shared)
			closedir(dirs->shared);
		dirs->shared = ++dirs->place == IN_SERVICE_DIR ? opendir(SERVICE_DIR) : NULL;
	}
	memcpy(dirs->path, dirs->runtime, PATH_BYTES);
	*dirs->runtime = '\0';
	return *dirs->path && open_marker_dir(dirs);
}

static uint64_t read_markers(DIR *markers, bool clears)
{
	uint64_t filter = 0;

	for (const struct dirent *entry; (entry = readdir(markers));) {
		if (entry->d_type == DT_DIR) /* it could not be deleted */
			continue;
		filter |= strtoull(entry->d_name, NULL, 16);
		if (clears)
			(void)unlinkat(dirfd(markers), entry->d_name, 0);
	}
	return filter;
}

uint64_t weft__unrecorded_markers_read(uint64_t domain, const char *dir, bool clears)
{
	struct marker_dirs dirs;
	uint64_t filter = 0;

	for (begin_marker_dirs(&dirs, domain, dir); next_marker_dir(&dirs);)
		filter |= dirs.is_own ? read_markers(dirs.current, clears) : 0;
	return filter;
}

/* A session cannot know which directory is its weftd's, so it writes to all. */
bool weft__unrecorded_markers_add(uint64_t domain, const char *dir, uint64_t filter)
{
	struct marker_dirs dirs;
	bool is_added = false;
	char name[17];

	snprintf(name, sizeof name, "%016" PRIx64, filter);
	for (begin_marker_dirs(&dirs, domain, dir); next_marker_dir(&dirs);) {
		int fd = dirfd(dirs.current);

		is_added |= mknodat(fd, name, S_IFREG | 0444, 0) == 0 ? fsync(fd) == 0 : errno == EEXIST;
	}
	return is_added;
}

bool weft__unrecorded_markers_have_dirs(uint64_t domain, const char *dir)
{
	struct marker_dirs dirs;
	bool is_done[] = {[IN_SERVICE_DIR] = !owns_service_dir(), [IN_RUNTIME_DIR] = !*dir};

	for (begin_marker_dirs(&dirs, domain, dir); next_marker_dir(&dirs);)
		is_done[dirs.place] |= dirs.is_own;
	return is_done[IN_SHARED_DIR] && is_done[IN_SERVICE_DIR] && is_done[IN_RUNTIME_DIR];
}

static void delete_marker_dirs(uint64_t domain, const char *dir)
{
	struct marker_dirs dirs;

	for (begin_marker_dirs(&dirs, domain, dir); next_marker_dir(&dirs);) {
		if (!dirs.is_own)
			continue;
		read_markers(dirs.current, true);
		(void)rmdir(dirs.path);
	}
}

/* Also renews their times, as for the list. */
static int create_marker_dirs(uint64_t domain, const char *dir)
{
	char runtime[PATH_BYTES], shared[PATH_BYTES];
	struct marker_dirs dirs;
	bool is_done[IN_RUNTIME_DIR + 1] = {[IN_SERVICE_DIR] = !owns_service_dir()};
	int rc = 0;

	runtime_path(MARKERS, domain, dir, runtime);
	if (*dir && mkdir(runtime, 0700) < 0 && errno != EEXIST)
		rc = failed("create", runtime);
	for (begin_marker_dirs(&dirs, domain, dir); next_marker_dir(&dirs);) {
		if (!dirs.is_own)
			continue;
		is_done[dirs.place] = true;
		if (fchmod(dirfd(dirs.current), MARKERS_MODE) < 0 || futimens(dirfd(dirs.current), NULL) < 0)
			rc = failed("change", dirs.path);
	}
	for (enum place place = 0; place < IN_RUNTIME_DIR; place++) {
		snprintf(shared, sizeof shared, "%s/%sXXXXXX", shared_dirs[place], dirs.prefix);
		if (!is_done[place] && (!mkdtemp(shared) || chmod(shared, MARKERS_MODE) < 0))
			rc = failed("create", shared);
	}
	return rc;
}

int weft__saved_recordings_write(uint64_t domain, const char *dir, const void *data, size_t len_bytes)
{
	char prefix[PREFIX_BYTES], path[PATH_BYTES];
	int rc = len_bytes ? create_marker_dirs(domain, dir) : 0;

	if (!len_bytes)
		delete_marker_dirs(domain, dir);
	shared_prefix(LIST, domain, dir, prefix);
	runtime_path(LIST, domain, dir, path);
	rc = write_shared(SHARED_DIR, prefix, data, len_bytes) ?: rc;
	if (owns_service_dir())
		rc = write_shared(SERVICE_DIR, prefix, data, len_bytes) ?: rc;
	return (*dir ? write_runtime(path, data, len_bytes) : 0) ?: rc;
}

/* A member also serves the programs that name none. */
int weft__saved_recordings_delete(const char *cluster, const char *member, const char *dir)
{
	int rc = weft__saved_recordings_write(weft__topic_domain_id(cluster, member), dir, NULL, 0);

	return weft__saved_recordings_write(weft__topic_domain_id(cluster, ""), dir, NULL, 0) ?: rc;
}

/* Any other user could make publishers fail. */
static bool is_trusted(const struct stat *file, const uint32_t *uids, unsigned int uid_count)
{
	struct stat data_dir;

	for (unsigned int i = 0; i < uid_count; i++)
		if (uids[i] == file->st_uid)
			return true;
	return file->st_uid == 0 || file->st_uid == geteuid() ||
	       (stat(SYSTEM_DATA_DIR, &data_dir) == 0 && file->st_uid == data_dir.st_uid);
}

int weft__saved_recordings_open_in(const char *shared_dir, uint64_t domain, const char *dir, const uint32_t *uids,
				   unsigned int uid_count, char path[PATH_BYTES])
{
	char prefix[PREFIX_BYTES], candidate[PATH_BYTES];
	struct stat file, newest = {.st_mtime = -1};
	DIR *shared = opendir(shared_dir);
	int fd;

	if (!shared)
		return -1;
	shared_prefix(LIST, domain, dir, prefix);
	while (next_shared(shared, shared_dir, prefix, S_IFREG, candidate, &file)) {
		if (!(file.st_mode & S_IROTH) || file.st_mtime <= newest.st_mtime ||
		    !is_trusted(&file, uids, uid_count))
			continue;
		newest = file;
		memcpy(path, candidate, PATH_BYTES);
	}
	closedir(shared);
	fd = newest.st_mode ? open(path, OPEN_FLAGS) : -1;
	if (fd < 0 || (fstat(fd, &file) == 0 && file.st_uid == newest.st_uid))
		return fd;
	close(fd); /* it was deleted meanwhile, and another user has taken the name */
	return -1;
}

int weft__saved_recordings_open(uint64_t domain, const char *dir, const uint32_t *uids, unsigned int uid_count,
				char path[PATH_BYTES])
{
	int fd;

	runtime_path(LIST, domain, dir, path);
	fd = *dir ? open(path, OPEN_FLAGS) : -1;
	for (enum place place = 0; fd < 0 && place < IN_RUNTIME_DIR; place++)
		fd = weft__saved_recordings_open_in(shared_dirs[place], domain, dir, uids, uid_count, path);
	return fd;
}
