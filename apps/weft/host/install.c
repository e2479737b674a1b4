/* SPDX-License-Identifier: Apache-2.0 */
#include "host/install.h"

#include "settings.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <libgen.h>
#include <pwd.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft_internal/local_socket.h>

#define SYSTEM_SETTINGS "/etc/weft/weftd.yaml"
#define SYSTEM_DATA_DIR "/var/lib/weft"
#define SYSTEM_USER "weft"
#define PROGRAM_USER "weft-service"
#define STORE_IDENTITY_FILE "identity" /* `weft restore` writes it last */
#define IDENTITY_NAME_OFFSET 40        /* of the member's name in that file */
#define SECOND_NS UINT64_C(1000000000)
#define FREE_MIN_BYTES (1u << 20)
#define STOP_POLL_US 20000
#define STOP_POLLS 30000 /* ten minutes, as in the unit */
#define SETTINGS_HEADER "# Written by `weft init` or `weft join`. You may add to it: weftd(1) has every setting.\n"

error_t install_option(struct install *install, int key, const char *arg)
{
	switch (key) {
	case OPTION_DIR:
		if (!*arg)
			usage_error("--dir is empty");
		install->dir = arg;
		return 0;
	case OPTION_NAME:
		if (member_name_check(arg) < 0)
			usage_error("--name: %s", weft_last_error());
		snprintf(install->name, sizeof install->name, "%s", arg);
		return 0;
	case OPTION_NIC:
		install->nic = arg;
		return 0;
	case OPTION_ADDRESS:
		install->address = arg;
		return 0;
	case OPTION_PORT:
		install->port = (uint16_t)parse_number("--port", arg, 1, UINT16_MAX);
		return 0;
	case OPTION_TTL:
		install->ttl_s = (int64_t)(parse_duration_in("--ttl", arg, SECOND_NS, TOKEN_TTL_MAX_S * SECOND_NS) /
					   SECOND_NS);
		return 0;
	case OPTION_TIMEOUT:
		install->timeout_ns = parse_duration("--timeout", arg);
		return 0;
	case OPTION_JSON:
		install->json = true;
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

/* ---- finding the files ---- */

/* Switches between weftd's user and the caller. They differ only if that is root. */
static int act_as_owner(const struct install *install, bool is_owner)
{
	if (getuid() != 0 || install->uid == 0)
		return 0;
	if (is_owner ? setegid(install->gid) < 0 || seteuid(install->uid) < 0 : seteuid(0) < 0 || setegid(getgid()) < 0)
		return weft_set_error(WEFT_EPERM, "cannot act as user %u: %s", install->uid, strerror(errno));
	return 0;
}

static int locate_in_system(struct install *install)
{
	const struct passwd *user = getpwnam(SYSTEM_USER);

	if (!user)
		return weft_set_error(WEFT_ENODEV,
				      "there is no user " SYSTEM_USER ": install the package weftd, or use --dir");
	if (geteuid() != 0)
		return weft_set_error(WEFT_EACCES, "this needs root: use sudo, or --dir");
	install->uid = user->pw_uid;
	install->gid = user->pw_gid;
	snprintf(install->settings, sizeof install->settings, SYSTEM_SETTINGS);
	snprintf(install->data_dir, sizeof install->data_dir, SYSTEM_DATA_DIR);
	return 0;
}

static int locate_in_dir(struct install *install)
{
	char cwd[PATH_MAX] = "";
	struct stat status;
	json_t *text;

	if ((*install->dir != '/' && !getcwd(cwd, sizeof cwd)) ||
	    snprintf(install->settings, sizeof install->settings, "%s%s%s/weftd.yaml", cwd, *cwd ? "/" : "",
		     install->dir) >= (int)sizeof install->settings ||
	    snprintf(install->data_dir, sizeof install->data_dir, "%s%s%s/data", cwd, *cwd ? "/" : "", install->dir) <
		    0)
		return weft_set_error(WEFT_EINVAL, "--dir: the absolute path is too long or unknown");
	if (!(text = json_string(install->settings)))
		return weft_set_error(WEFT_EINVAL, "--dir: the path is not UTF-8");
	json_decref(text);
	if (stat(install->data_dir, &status) < 0)
		status = (struct stat){.st_uid = geteuid(), .st_gid = getegid()};
	install->uid = status.st_uid;
	install->gid = status.st_gid;
	return 0;
}

int install_open(struct install *install)
{
	struct weft__identity identity;
	X509 *certificate = NULL;
	int rc = install->dir ? locate_in_dir(install) : locate_in_system(install);

	signal(SIGPIPE, SIG_IGN);
	prctl(PR_SET_DUMPABLE, 0); /* no core dump with a key in it */
	install->timeout_ns = install->timeout_ns ?: 10 * SECOND_NS;
	install->ttl_s = install->ttl_s ?: TOKEN_TTL_DEFAULT_S;
	snprintf(install->tls_dir, sizeof install->tls_dir, "%s/tls", install->data_dir);
	rc = rc ?: act_as_owner(install, true);
	if (rc == 0 && euidaccess(install->tls_dir, X_OK) < 0 && errno != ENOENT)
		rc = file_error("use", install->tls_dir);
	install->is_member = rc == 0 && file_exists(install->tls_dir, SERVERS_FILE) &&
			     file_exists(install->tls_dir, "tls.crt");
	if (!install->is_member || (rc = file_read_certificate(install->tls_dir, WEFT__PART_CERT, &certificate)) < 0)
		return rc;
	weft__certificate_identity(certificate, &identity);
	X509_free(certificate);
	if (*install->name && strcmp(install->name, identity.name) != 0)
		return weft_set_error(WEFT_EEXIST, "this host is the member %.64s already: run `weft leave` first",
				      identity.name);
	snprintf(install->name, sizeof install->name, "%.*s", WEFT_NAME_MAX, identity.name);
	return 0;
}

int install_open_member(struct install *install, struct enrollment_client *client)
{
	int rc = install_open(install);

	if (rc == 0 && !install->is_member)
		return weft_set_error(WEFT_ENOENT, "%s was not set up by `weft init` or `weft join`",
				      install->dir ?: "this host");
	return rc ?: enrollment_client_init(client, install->tls_dir, install->timeout_ns);
}

int install_check_same(const struct install *install, const char *cluster)
{
	union ip_address address;
	struct settings *settings;
	const char *enrollment;
	bool differs;
	int rc = cluster || install->port ? settings_read(install->settings, NULL, &settings) : 1;

	if (install->nic || install->address)
		fprintf(stderr,
			"weft: --nic and --address have no effect now: %s stays as it is. To change them, first run `weft leave`, with --force on a cluster's only host\n",
			install->settings);
	if (rc != 0)
		return rc < 0 ? rc : 0;
	enrollment = settings->of[SETTING_ENROLLMENT].text;
	differs = (cluster && strcmp(cluster, settings->of[SETTING_CLUSTER].text) != 0) ||
		  (install->port && enrollment && ip_address_parse(enrollment, &address) == 0 &&
		   ntohs(address.v4.sin_port) != install->port);
	settings_free(&settings);
	return differs ? weft_set_error(
				 WEFT_EEXIST,
				 "this host is a member already, and %s has another cluster name or port: run `weft leave` first",
				 install->settings)
		       : 0;
}

/* ---- writing them ---- */

/* Programs may leave hidden files in the system's data directory, which is the home of weftd's user. */
static bool has_entries(const char *path, bool counts_hidden)
{
	DIR *directory = opendir(path);
	bool has_any = false;

	for (const struct dirent *entry; directory && (entry = readdir(directory));)
		has_any |= (counts_hidden || *entry->d_name != '.') && strcmp(entry->d_name, ".") != 0 &&
			   strcmp(entry->d_name, "..") != 0 && strcmp(entry->d_name, "tls") != 0 &&
			   strcmp(entry->d_name, "lost+found") != 0;
	if (directory)
		closedir(directory);
	return has_any;
}

/* weftd opens restored data only under the name that `weft restore` gave it. */
static int adopt_restored_name(struct install *install)
{
	char path[PATH_MAX], name[WEFT_NAME_MAX + 1] = "";
	int fd;

	snprintf(path, sizeof path, "%s/" STORE_IDENTITY_FILE, install->data_dir);
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0)
		return 0;
	(void)!pread(fd, name, sizeof name - 1, IDENTITY_NAME_OFFSET);
	close(fd);
	if (member_name_check(name) < 0)
		return weft_set_error(WEFT_EIO, "%.300s is damaged: restore the backup again", path);
	if (*install->name && strcmp(install->name, name) != 0)
		return weft_set_error(WEFT_EEXIST, "%.300s holds the data of member %s: leave out --name",
				      install->data_dir, name);
	stpcpy(install->name, name);
	return 0;
}

int install_check_unused(struct install *install, bool may_have_data)
{
	char *text = NULL;
	bool is_ours = access(install->settings, F_OK) < 0 ||
		       (weft__file_read(install->settings, &text) == 0 &&
			strncmp(text, SETTINGS_HEADER, strlen(SETTINGS_HEADER)) == 0);
	int rc;

	weft__secret_free(text);
	if (!is_ours)
		return weft_set_error(WEFT_EEXIST,
				      "%s exists, so this host is set up by hand: move it away to start afresh",
				      install->settings);
	/* `weft leave` would delete whatever is there now. */
	if ((!(may_have_data && file_exists(install->data_dir, STORE_IDENTITY_FILE)) &&
	     has_entries(install->data_dir, install->dir)) ||
	    (has_entries(install->tls_dir, true) && !file_exists(install->tls_dir, SERVERS_FILE)))
		return weft_set_error(WEFT_EEXIST, "%s is not empty: move its files away to start afresh",
				      install->data_dir);
	if (!install->dir && access("/run/systemd/system", F_OK) < 0)
		return weft_set_error(WEFT_ENODEV, "systemd is not running: use --dir");
	rc = may_have_data ? adopt_restored_name(install) : 0;
	if (rc < 0)
		return rc;
	if (!*install->name)
		gethostname(install->name, sizeof install->name - 1);
	return member_name_check(install->name) < 0 ? weft_set_error(WEFT_EINVAL, "give --name: %s", weft_last_error())
						    : 0;
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *place)
{
	(void)status, (void)type;
	if (place->level == 0 || strcmp(path + place->base, "lost+found") == 0)
		return 0;
	return remove(path) < 0 && errno != EBUSY ? -1 : 0; /* a mount point stays */
}

/* nftw starts at "DIRECTORY/.", so the TLS directory is on level 1. */
static int remove_data_entry(const char *path, const struct stat *status, int type, struct FTW *place)
{
	const char *top = path + place->base;

	for (int level = place->level; level > 1; level--)
		for (top--; top[-1] != '/'; top--)
			;
	return strcspn(top, "/") == strlen("tls") && strncmp(top, "tls", strlen("tls")) == 0
		       ? 0
		       : remove_entry(path, status, type, place);
}

static int remove_entries(const char *path, int (*visit)(const char *, const struct stat *, int, struct FTW *))
{
	char inside[PATH_MAX];

	/* The directory itself may be a link. */
	return nftw(file_path(path, ".", inside), visit, 16, FTW_DEPTH | FTW_PHYS) != 0 && errno != ENOENT
		       ? file_error("empty", path)
		       : 0;
}

static int empty_directory(const char *path)
{
	return remove_entries(path, remove_entry);
}

int install_begin(struct install *install, const struct servers *servers)
{
	char path[PATH_MAX], text[SERVERS_TEXT_BYTES];
	struct statvfs disk;
	int rc = act_as_owner(install, false);

	snprintf(path, sizeof path, "%s", install->data_dir);
	for (char *at = path; access(at, F_OK) < 0 && errno == ENOENT; at = dirname(at))
		install->new_dirs++;
	rc = rc ?: file_make_directory(install->data_dir);
	if (rc == 0 && (chmod(install->data_dir, 0700) < 0 ||
			(!install->dir && chown(install->data_dir, install->uid, install->gid) < 0)))
		rc = file_error("protect", install->data_dir);
	rc = act_as_owner(install, true) ?: rc;
	if (rc == 0 && mkdir(install->tls_dir, 0700) < 0 && errno != EEXIST)
		rc = file_error("create", install->tls_dir);
	/* A disk that fills up later would leave the name taken in the cluster. */
	if (rc == 0 && statvfs(install->tls_dir, &disk) == 0 && disk.f_blocks &&
	    disk.f_bavail * disk.f_frsize < FREE_MIN_BYTES)
		rc = weft_set_error(WEFT_ENOSPC, "the disk of %s has less than 1 MiB free", install->data_dir);
	rc = rc ?: empty_directory(install->tls_dir);
	return rc ?: file_write(file_path(install->tls_dir, SERVERS_FILE, path), servers_format(servers, text), false);
}

/* A JSON string is a YAML string too. */
static void print_setting(FILE *stream, const char *key, const char *value)
{
	json_t *text = json_string(value);

	fprintf(stream, "%s: ", key);
	json_dumpf(text, stream, JSON_ENCODE_ANY);
	fputc('\n', stream);
	json_decref(text);
}

/* Programs must not run as weftd's user, who can read the keys. */
static void print_allowed_users(FILE *stream)
{
	const struct passwd *user = getpwnam(PROGRAM_USER);

	fputs("# The users whose programs may connect. Run none as " SYSTEM_USER ", who can read the keys.\n", stream);
	if (user)
		fprintf(stream, "allowed_uids: [0, %u]\n", user->pw_uid);
	else
		fputs("allowed_uids: [0]\n", stream);
}

static int write_weftd_uid(const struct install *install)
{
	char text[16];

	snprintf(text, sizeof text, "%u\n", install->uid);
	return file_write(WEFT__WEFTD_UID_FILE, text, false);
}

int install_commit(const struct install *install, const char *lines, const char *certificate)
{
	char *text = NULL, directory[sizeof install->settings];
	size_t len;
	FILE *stream = open_memstream(&text, &len);
	int rc;

	if (!stream)
		return weft_set_error(WEFT_ENOMEM, "no memory for the settings");
	fputs(SETTINGS_HEADER, stream);
	print_setting(stream, "name", install->name);
	print_setting(stream, "data_dir", install->data_dir);
	print_setting(stream, "tls_dir", install->tls_dir);
	fputs(lines, stream);
	if (!install->dir)
		print_allowed_users(stream);
	memcpy(directory, install->settings, sizeof directory);
	rc = fclose(stream) != 0 ? weft_set_error(WEFT_ENOMEM, "no memory for the settings")
				 : act_as_owner(install, false);
	rc = rc ?: file_make_directory(dirname(directory)) ?: file_write(install->settings, text, false);
	rc = rc ?: install->dir ? 0 : write_weftd_uid(install);
	free(text);
	return act_as_owner(install, true) ?: rc ?: file_write_part(install->tls_dir, WEFT__PART_CERT, certificate);
}

static int remove_settings(const struct install *install)
{
	int rc = act_as_owner(install, false);

	if (rc == 0 && !install->dir && unlink(WEFT__WEFTD_UID_FILE) < 0 && errno != ENOENT)
		rc = file_error("remove", WEFT__WEFTD_UID_FILE);
	return rc ?: unlink(install->settings) < 0 && errno != ENOENT ? file_error("remove", install->settings) : 0;
}

void install_undo(const struct install *install)
{
	char path[PATH_MAX], message[512], *at = path;

	snprintf(message, sizeof message, "%s", weft_last_error());
	(void)empty_directory(install->tls_dir);
	rmdir(install->tls_dir);
	(void)remove_settings(install);
	snprintf(path, sizeof path, "%s", install->data_dir);
	for (unsigned int i = 0; i < install->new_dirs && rmdir(at) == 0; i++)
		at = dirname(at);
	weft_set_error(WEFT_EIO, "%s", message);
}

/* The certificate goes after the data and the CA's key, so that the command can be repeated if it fails halfway. */
int install_remove(const struct install *install)
{
	char path[PATH_MAX];
	int rc = remove_settings(install) ?: act_as_owner(install, true) ?: remove_entries(install->data_dir, remove_data_entry);

	if (rc == 0 && unlink(file_path(install->tls_dir, CA_KEY_FILE, path)) < 0 && errno != ENOENT)
		rc = file_error("remove", path);
	rc = rc ?: empty_directory(install->data_dir);
	if (rc == 0 && install->dir)
		rmdir(install->data_dir);
	return rc;
}

/* ---- weftd ---- */

static int run_systemctl(const struct install *install, const char *verb)
{
	const char *argv[] = {"systemctl", "--quiet", verb, "--now", "weftd", NULL};
	int status = 0, rc = act_as_owner(install, false);
	pid_t pid;

	if (rc == 0 && (errno = posix_spawnp(&pid, argv[0], NULL, NULL, (char **)(uintptr_t)argv, environ)))
		rc = file_error("run", argv[0]);
	else if (rc == 0 && (waitpid(pid, &status, 0) < 0 || status != 0))
		rc = weft_set_error(
			WEFT_EIO,
			"`systemctl %s --now weftd` has failed: see `journalctl -u weftd`, and run this command again",
			verb);
	return act_as_owner(install, true) ?: rc;
}

int install_start(const struct install *install)
{
	return install->dir ? 0 : run_systemctl(install, "enable");
}

/* The process id of this host's weftd; 0 if none runs, and -1 if it runs in another PID namespace. */
static pid_t find_weftd(const struct install *install)
{
	struct flock lock = {.l_type = F_WRLCK};
	char path[PATH_MAX];
	int fd = open(file_path(install->tls_dir, LOCK_FILE, path), O_RDONLY | O_CLOEXEC);
	bool is_held = fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;

	if (fd >= 0)
		close(fd);
	return !is_held ? 0 : lock.l_pid > 0 ? lock.l_pid : -1;
}

int install_stop(const struct install *install)
{
	int rc = install->dir ? 0 : run_systemctl(install, "disable");
	pid_t pid = rc == 0 ? find_weftd(install) : 0;

	if (pid < 0 || (pid > 0 && kill(pid, SIGTERM) < 0 && errno != ESRCH))
		return weft_set_error(WEFT_EACCES, "cannot stop weftd: stop it yourself, and run this command again");
	for (int i = 0; pid && find_weftd(install); i++) {
		if (i == STOP_POLLS)
			return weft_set_error(WEFT_ETIMEDOUT, "weftd (process %d) does not stop", pid);
		usleep(STOP_POLL_US);
	}
	return rc;
}

static void format_start_command(const struct install *install, char *out)
{
	const char *path = install->settings;
	bool is_plain = !path[strspn(path, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-/")];

	out = stpcpy(out, is_plain ? "weftd --config " : "weftd --config '");
	for (; *path; path++)
		out = *path == '\'' ? stpcpy(out, "'\\''") : mempcpy(out, path, 1);
	stpcpy(out, is_plain ? "" : "'");
}

void install_report(const struct install *install, const char *summary, const struct token *token, bool shows_token)
{
	char text[TOKEN_TEXT_BYTES], command[4 * sizeof install->settings + 32], when[TIME_TEXT_BYTES];

	format_start_command(install, command);
	if (token) {
		token_format(token, text);
		format_time(token->expires_s, 0, 0, when);
	}
	if (install->json) {
		print_json_line(json_pack("{s:s,s:s,s:s?,s:s?,s:s?}", "name", install->name, "config",
					  install->settings, "command", install->dir ? command : NULL, "token",
					  token ? text : NULL, "expires", token ? when : NULL));
		return;
	}
	printf("%s %s\n", install->name, summary);
	if (install->dir && !find_weftd(install))
		printf("Start weftd with:\n\n    %s\n\n", command);
	if (token && shows_token)
		printf("Until %s, other hosts can join with:\n\n    weft join %s\n\n", when, text);
}
