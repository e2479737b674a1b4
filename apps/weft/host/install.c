/* SPDX-License-Identifier: Apache-2.0 */
#include "host/install.h"

#include "host/settings_text.h"
#include "settings.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <pwd.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include <weft_internal/data_cores.h>
#include <weft_internal/local_socket.h>

#define SYSTEM_SETTINGS "/etc/weft/weftd.yaml"
#define SYSTEM_DATA_DIR "/var/lib/weft"
#define SYSTEM_USER "weft"
#define PROGRAM_USER "weft-service"
#define IDENTITY_NAME_OFFSET 40 /* of the member's name in that file */
#define SECOND_NS UINT64_C(1000000000)
#define FREE_MIN_BYTES (1u << 20)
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
	case OPTION_DEDICATE:
		install->cores.is_dedicated = true;
		install->cores.count = arg ? (unsigned int)parse_number("--dedicate-cores", arg, 1,
									WEFT__NIC_WORKERS_MAX)
					   : 0;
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

int install_act_as_owner(const struct install *install, bool is_owner)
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
	snprintf(install->home, sizeof install->home, SYSTEM_DATA_DIR);
	return 0;
}

static int locate_in_dir(struct install *install)
{
	char cwd[PATH_MAX] = "";
	json_t *text;

	if ((*install->dir != '/' && !getcwd(cwd, sizeof cwd)) ||
	    snprintf(install->settings, sizeof install->settings, "%s%s%s/weftd.yaml", cwd, *cwd ? "/" : "",
		     install->dir) >= (int)sizeof install->settings ||
	    snprintf(install->home, sizeof install->home, "%s%s%s/data", cwd, *cwd ? "/" : "", install->dir) < 0)
		return weft_set_error(WEFT_EINVAL, "--dir: the absolute path is too long or unknown");
	if (!(text = json_string(install->settings)))
		return weft_set_error(WEFT_EINVAL, "--dir: the path is not UTF-8");
	json_decref(text);
	return 0;
}

static int read_settings(struct install *install)
{
	struct settings *settings;
	const struct setting *of;
	int rc;

	/* Version 0.3.0 has Raft's files directly in `home`, and `weft restore` may put them there. */
	snprintf(install->data_dir, sizeof install->data_dir, "%s%s", install->home,
		 file_exists(install->home, STORE_IDENTITY_FILE) ? "" : "/" STORE_SUBDIRECTORY);
	snprintf(install->tls_dir, sizeof install->tls_dir, "%s/tls", install->home);
	snprintf(install->cache_dir, sizeof install->cache_dir, "%.*s/cache", PATH_MAX / 2 - 8, install->data_dir);
	stpcpy(install->cluster, "weft");
	stpcpy(install->configured_name, "NAME");
	install->has_settings = access(install->settings, F_OK) == 0;
	if (!install->has_settings)
		return 0;
	rc = settings_read_file(install->settings, &settings);
	if (rc < 0 && install->ignores_bad_settings)
		fprintf(stderr, "weft: only the files in %s are deleted, because the settings cannot be read: %s\n",
			install->home, weft_last_error());
	if (rc < 0)
		return install->ignores_bad_settings ? 0 : rc;
	of = settings->of;
	snprintf(install->data_dir, sizeof install->data_dir, "%s", of[SETTING_DATA_DIR].text ?: "");
	if (of[SETTING_TLS_DIR].text)
		snprintf(install->tls_dir, sizeof install->tls_dir, "%s", of[SETTING_TLS_DIR].text);
	snprintf(install->cluster, sizeof install->cluster, "%s", of[SETTING_CLUSTER].text);
	snprintf(install->cache_dir, sizeof install->cache_dir, "%s", of[SETTING_CACHE_DIR].text ?: "");
	snprintf(install->runtime_dir, sizeof install->runtime_dir, "%s", of[SETTING_RUNTIME_DIR].text ?: "");
	snprintf(install->configured_name, sizeof install->configured_name, "%s", of[SETTING_NAME].text ?: "NAME");
	if (!*install->name && !file_exists(install->tls_dir, "tls.crt") &&
	    !file_exists(install->data_dir, STORE_IDENTITY_FILE))
		snprintf(install->name, sizeof install->name, "%s", of[SETTING_NAME].text ?: "");
	(void)ip_address_parse(of[SETTING_ENROLLMENT].text ?: "", &install->enrollment);
	settings_free(&settings);
	if (install->enrollment.any.sa_family && *install->data_dir && *install->data_dir != '/' &&
	    !file_exists(install->data_dir, STORE_IDENTITY_FILE))
		return weft_set_error(WEFT_EINVAL,
				      "data_dir in %s depends on weftd's working directory: make it absolute",
				      install->settings);
	return 0;
}

/* With --dir, weftd's user is whoever owns the files. Whoever owns the settings chooses the paths, and so comes first. */
static void find_owner(struct install *install)
{
	struct stat status;

	if ((stat(install->settings, &status) < 0 || !status.st_uid) && stat(install->home, &status) < 0 &&
	    stat(install->data_dir, &status) < 0)
		status = (struct stat){.st_uid = geteuid(), .st_gid = getegid()};
	install->uid = status.st_uid;
	install->gid = status.st_gid;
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
	rc = rc ?: read_settings(install);
	if (install->dir)
		find_owner(install);
	rc = rc ?: install_act_as_owner(install, true);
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
	bool differs = (cluster && strcmp(cluster, install->cluster) != 0) ||
		       (install->port && install->enrollment.any.sa_family &&
			ntohs(install->enrollment.v4.sin_port) != install->port);

	if (install->nic || install->address)
		fprintf(stderr,
			"weft: --nic and --address have no effect now: %s stays as it is. Give them to `weft repair`, or first run `weft leave`, with --force on a cluster's only host\n",
			install->settings);
	if (install->cores.is_dedicated)
		fprintf(stderr, "weft: --dedicate-cores has no effect now: set worker_cores and worker_idle in %s\n",
			install->settings);
	return differs ? weft_set_error(
				 WEFT_EEXIST,
				 "this host is a member already, and %s has another cluster name or port: run `weft leave` first",
				 install->settings)
		       : 0;
}

/* ---- writing them ---- */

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

/* Whether weftd can read the text, which is NULL without memory. */
static int check_settings(const struct install *install, const char *text)
{
	struct settings *settings = NULL;
	int rc;

	if (!text)
		return weft_set_error(WEFT_ENOMEM, "no memory for the settings");
	rc = settings_read_file(NULL, &settings) ?: settings_take_yaml(settings, install->settings, text, strlen(text));
	settings_free(&settings);
	return rc;
}

/* Tries an edit in memory, because one that fails after the enrollment would leave the name taken. */
static int check_editable(const struct install *install)
{
	char *old = NULL, *text = NULL;
	int rc = weft__file_read(install->settings, &old);

	if (rc == 0 && !install->enrollment.any.sa_family && !strstr(old, SETTINGS_HEADER))
		rc = weft_set_error(WEFT_EEXIST,
				    "%s exists, so this host is set up by hand: move it away to start afresh",
				    install->settings);
	if (rc == 0)
		text = settings_text_merge(old, "name: a\n");
	if (rc == 0 && (!*old || check_settings(install, text) < 0))
		rc = weft_set_error(
			WEFT_EINVAL,
			"cannot edit %s: save it as UTF-8, with each setting on a line of its own and no braces",
			install->settings);
	weft__secret_free(old);
	free(text);
	return rc;
}

int install_check_unused(struct install *install, bool may_have_data)
{
	bool is_restored = (may_have_data || install->is_returning) &&
			   file_exists(install->data_dir, STORE_IDENTITY_FILE);
	int rc = install->has_settings ? check_editable(install) : 0;

	if (rc < 0)
		return rc;
	if (may_have_data && !is_restored && install->has_settings && !file_exists(install->tls_dir, FIRST_TOKEN_FILE))
		return weft_set_error(
			WEFT_EEXIST,
			"%s is that of a cluster's member, whose credentials are missing from %s: run `weft repair`, or move the file away to found another cluster",
			install->settings, install->tls_dir);
	/* `weft leave` would delete these. Programs may leave hidden files in the home of the system's user. */
	if (!is_restored && (files_exist(install->data_dir, DATA_PATTERN) ||
			     files_exist(install->home, install->dir ? "!(tls)" : "!(tls|.*)")))
		return weft_set_error(WEFT_EEXIST, "%s is not empty: move its files away to start afresh",
				      files_exist(install->data_dir, DATA_PATTERN) ? install->data_dir : install->home);
	if (files_exist(install->tls_dir, "*") && (!file_exists(install->tls_dir, SERVERS_FILE) ||
						   (may_have_data && file_exists(install->tls_dir, CLUSTER_FILE))))
		return weft_set_error(WEFT_EEXIST, "%s is not empty: move its files away to start afresh",
				      install->tls_dir);
	if (!install->dir && access("/run/systemd/system", F_OK) < 0)
		return weft_set_error(WEFT_ENODEV, "systemd is not running: use --dir");
	rc = is_restored ? adopt_restored_name(install) : 0;
	if (rc < 0)
		return rc;
	if (!*install->name)
		gethostname(install->name, sizeof install->name - 1);
	return member_name_check(install->name) < 0 ? weft_set_error(WEFT_EINVAL, "give --name: %s", weft_last_error())
						    : 0;
}

int install_save_servers(const struct install *install, const struct servers *servers)
{
	char path[PATH_MAX], text[SERVERS_TEXT_BYTES];

	return file_write(file_path(install->tls_dir, SERVERS_FILE, path), servers_format(servers, text), false);
}

int install_begin(struct install *install, const struct servers *servers)
{
	char path[PATH_MAX];
	struct statvfs disk;
	int rc = install_act_as_owner(install, false);

	snprintf(path, sizeof path, "%s", install->home);
	for (char *at = path; access(at, F_OK) < 0 && errno == ENOENT; at = dirname(at))
		install->new_dirs++;
	rc = rc ?: file_make_directory(install->home);
	if (rc == 0 &&
	    (chmod(install->home, 0700) < 0 || (!install->dir && chown(install->home, install->uid, install->gid) < 0)))
		rc = file_error("protect", install->home);
	rc = install_act_as_owner(install, true) ?: rc;
	if (rc == 0 && mkdir(install->tls_dir, 0700) < 0 && errno != EEXIST)
		rc = file_error("create", install->tls_dir);
	/* A disk that fills up later would leave the name taken in the cluster. */
	if (rc == 0 && statvfs(install->tls_dir, &disk) == 0 && disk.f_blocks &&
	    disk.f_bavail * disk.f_frsize < FREE_MIN_BYTES)
		rc = weft_set_error(WEFT_ENOSPC, "the disk of %s has less than 1 MiB free", install->home);
	rc = rc ?: files_remove(install->tls_dir, TLS_PATTERN "?(.*)");
	return rc ?: install_save_servers(install, servers);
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

/* Keeps the previous text, unless that is NULL, in a second file. */
static int write_settings(const struct install *install, const char *old, const char *text)
{
	char backup[PATH_MAX];
	int rc = check_settings(install, text);

	snprintf(backup, sizeof backup, "%s.old", install->settings);
	if (rc == 0 && old)
		rc = file_write(backup, old, true);
	return rc ?: file_write(install->settings, text, false);
}

int install_commit(const struct install *install, const char *lines, const char *certificate)
{
	char *text, *own = NULL, *old = NULL, directory[sizeof install->settings];
	size_t len;
	FILE *stream = open_memstream(&own, &len);
	int rc;

	if (!stream)
		return weft_set_error(WEFT_ENOMEM, "no memory for the settings");
	rc = install_act_as_owner(install, false)
		     ?: install->has_settings ? weft__file_read(install->settings, &old)
					      : 0;
	fprintf(stream, "name: \"%s\"\n%s", install->name, lines);
	if (install->cores.is_dedicated)
		fprintf(stream, "data_workers: %u\nworker_cores: \"%s\"\nworker_idle: spin\n", install->cores.count,
			install->cores.cpus);
	if (!old) {
		print_setting(stream, "data_dir", install->data_dir);
		print_setting(stream, "tls_dir", install->tls_dir);
	}
	if (!old && !install->dir)
		print_allowed_users(stream);
	text = fclose(stream) == 0 ? settings_text_merge(old ?: SETTINGS_HEADER, own) : NULL;
	free(own);
	memcpy(directory, install->settings, sizeof directory);
	rc = rc ?: file_make_directory(dirname(directory)) ?: write_settings(install, old, text);
	rc = rc ?: install->dir ? 0 : write_weftd_uid(install);
	weft__secret_free(old);
	free(text);
	return install_act_as_owner(install, true) ?: rc ?: file_write_part(install->tls_dir, WEFT__PART_CERT, certificate);
}

int install_set_address(const struct install *install, const union ip_address *address)
{
	char from[ADDRESS_TEXT_BYTES], to[ADDRESS_TEXT_BYTES], *old = NULL, *text = NULL;
	int rc = install_act_as_owner(install, false) ?: weft__file_read(install->settings, &old);

	*strrchr(ip_address_format(&install->enrollment, from), ':') = 0;
	*strrchr(ip_address_format(address, to), ':') = 0;
	if (old && readlink(install->settings, &(char){0}, 1) > 0)
		rc = weft_set_error(WEFT_EINVAL, "%s is a symbolic link: change %s to %s in its target",
				    install->settings, from, to);
	else if (old && !strstr(old, from))
		rc = weft_set_error(WEFT_EINVAL, "%s spells the address %s differently: change it by hand",
				    install->settings, from);
	rc = rc ?: write_settings(install, old, text = settings_text_replace(old, from, to));
	weft__secret_free(old);
	free(text);
	return install_act_as_owner(install, true) ?: rc;
}

int install_restore_settings(const struct install *install)
{
	char backup[PATH_MAX], *old = NULL;
	int rc = install_act_as_owner(install, false);

	snprintf(backup, sizeof backup, "%s.old", install->settings);
	rc = rc ?: weft__file_read(backup, &old) ?: file_write(install->settings, old, false);
	weft__secret_free(old);
	return install_act_as_owner(install, true) ?: rc;
}

static int remove_settings(const struct install *install)
{
	int rc = install_act_as_owner(install, false);

	if (rc == 0 && !install->dir && unlink(WEFT__WEFTD_UID_FILE) < 0 && errno != ENOENT)
		rc = file_error("remove", WEFT__WEFTD_UID_FILE);
	return rc ?: unlink(install->settings) < 0 && errno != ENOENT ? file_error("remove", install->settings) : 0;
}

void install_undo(const struct install *install)
{
	char path[PATH_MAX], message[512], *at = path;

	snprintf(message, sizeof message, "%s", weft_last_error());
	(void)files_remove(install->tls_dir, TLS_PATTERN "?(.*)");
	rmdir(install->tls_dir);
	if (!install->has_settings)
		(void)remove_settings(install);
	snprintf(path, sizeof path, "%s", install->home);
	for (unsigned int i = 0; i < install->new_dirs && rmdir(at) == 0; i++)
		at = dirname(at);
	weft_set_error(WEFT_EIO, "%s", message);
}

/* The certificate goes after the data and the CA's key, so that the command can be repeated if it fails halfway. */
int install_remove(const struct install *install)
{
	int rc = files_remove(install->data_dir, DATA_PATTERN) ?: files_remove(install->home, "!(tls)");

	rc = rc ?: files_remove(install->tls_dir, CA_KEY_FILE) ?: files_remove(install->tls_dir, TLS_PATTERN);
	rc = rc ?: files_remove(install->home, "*") ?: remove_settings(install);
	if (rc == 0 && install->dir)
		rmdir(install->home);
	return rc;
}
