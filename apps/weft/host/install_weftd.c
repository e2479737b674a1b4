/* SPDX-License-Identifier: Apache-2.0 */
/* Starts and stops the weftd of a host that `weft init` or `weft join` has set up. */
#include "host/install.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <libgen.h>
#include <pwd.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define STOP_POLL_US 20000
#define STOP_POLLS 30000 /* ten minutes, as in the unit */

/* option may be NULL. */
static int run_systemctl(const struct install *install, const char *verb, const char *option)
{
	const char *argv[] = {"systemctl", "--quiet", verb, option ?: "weftd", option ? "weftd" : NULL, NULL};
	int status = 0, rc = install_act_as_owner(install, false);
	pid_t pid;

	if (rc == 0 && (errno = posix_spawnp(&pid, argv[0], NULL, NULL, (char **)(uintptr_t)argv, environ)))
		rc = file_error("run", argv[0]);
	else if (rc == 0 && (waitpid(pid, &status, 0) < 0 || status != 0))
		rc = weft_set_error(
			WEFT_EIO,
			"`systemctl %s%s%s weftd` has failed: see `journalctl -u weftd`, and run this command again",
			verb, option ? " " : "", option ?: "");
	return install_act_as_owner(install, true) ?: rc;
}

int install_start(const struct install *install)
{
	return install->dir ? 0 : run_systemctl(install, "enable", "--now");
}

int install_disable(const struct install *install)
{
	return install->dir ? 0 : run_systemctl(install, "disable", NULL);
}

struct unit_state install_unit_state(const struct install *install)
{
	return (struct unit_state){.is_enabled = !install->dir && run_systemctl(install, "is-enabled", NULL) == 0,
				   .is_active = !install->dir && run_systemctl(install, "is-active", NULL) == 0};
}

int install_restore_unit(const struct install *install, struct unit_state before, int rc)
{
	char message[WEFT_ERROR_BYTES];
	struct unit_state now;

	if (rc == 0)
		return 0;
	snprintf(message, sizeof message, "%s", weft_last_error());
	now = install_unit_state(install);
	if (now.is_enabled && !before.is_enabled && install_disable(install) < 0)
		fprintf(stderr, "weft: %s\n", weft_last_error());
	if (before.is_active && !now.is_active)
		fprintf(stderr, "weft: %s\n",
			run_systemctl(install, "start", NULL) < 0 ? weft_last_error() : "weftd has been started again");
	return weft_set_error(-rc, "%s", message);
}

void install_exec_weftd(const char *command, char **argv)
{
	static const char *const places[] = {"weftd", "../weftd/weftd"};
	char self[PATH_MAX] = "", path[PATH_MAX + 32];
	const char *folder = readlink("/proc/self/exe", self, sizeof self - 1) > 0 ? dirname(self) : NULL;

	for (size_t i = 0; folder && i < sizeof places / sizeof *places; i++) {
		snprintf(path, sizeof path, "%s/%s", folder, places[i]);
		execv(path, argv);
	}
	execvp("weftd", argv);
	fprintf(stderr, "%s: weftd, which is looked for beside weft and in $PATH, cannot be run: %s\n", command,
		strerror(errno));
}

/* In a child process, and for good. */
static bool become_owner(const struct install *install)
{
	const struct passwd *user = getpwuid(install->uid);

	return getuid() != 0 || install->uid == 0 ||
	       (seteuid(0) == 0 && (user ? initgroups(user->pw_name, install->gid) : setgroups(0, NULL)) == 0 &&
		setgid(install->gid) == 0 && setuid(install->uid) == 0);
}

int install_preflight(const struct install *install)
{
	const char *argv[] = {"weftd", "--config", install->settings, "--log", "error", "--preflight", NULL};
	int status = 0;
	pid_t pid;

	fflush(stdout);
	pid = fork();
	if (pid == 0) {
		if (dup2(STDERR_FILENO, STDOUT_FILENO) >= 0 && become_owner(install))
			install_exec_weftd("weft", (char **)(uintptr_t)argv);
		else
			perror("weft: cannot run weftd as its user");
		_exit(1);
	}
	if (pid < 0 || waitpid(pid, &status, 0) < 0)
		return file_error("run", argv[0]);
	return status ? weft_set_error(WEFT_EIO,
				       "weftd cannot start: fix what it reports above, and run this command again")
		      : 0;
}

int install_start_member(const struct install *install)
{
	struct enrollment_client client;
	int rc = install_start(install);

	if (rc < 0 || install->dir || (install->has_settings && !install->enrollment.any.sa_family))
		return rc;
	rc = enrollment_client_init(&client, install->tls_dir, install->timeout_ns);
	rc = rc ?: enrollment_call(&client, json_pack("{sssb}", "type", "status", "wait", true), NULL);
	return rc < 0 ? weft_set_error(-rc, "%s: see `journalctl -u weftd`", weft_last_error()) : 0;
}

pid_t install_find_weftd(const struct install *install)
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
	int rc = install->dir ? 0 : run_systemctl(install, "stop", NULL);
	pid_t pid = rc == 0 ? install_find_weftd(install) : 0;

	if (pid < 0 || (pid > 0 && kill(pid, SIGTERM) < 0 && errno != ESRCH))
		return weft_set_error(WEFT_EACCES, "cannot stop weftd: stop it yourself, and run this command again");
	for (int i = 0; pid && install_find_weftd(install); i++) {
		if (i == STOP_POLLS)
			return weft_set_error(WEFT_ETIMEDOUT, "weftd (process %d) does not stop", pid);
		usleep(STOP_POLL_US);
	}
	return rc;
}

void install_start_command(const struct install *install, char out[START_COMMAND_BYTES])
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
	char text[TOKEN_TEXT_BYTES], command[START_COMMAND_BYTES], when[TIME_TEXT_BYTES];

	install_start_command(install, command);
	if (token) {
		token_format(token, text);
		format_time(token->expires_s, 0, 0, when);
	}
	if (install->json) {
		print_json_line(json_pack("{s:s,s:s,s:s?,s:s?,s:s?,s:s*,s:s*}", "name", install->name, "config",
					  install->settings, "command", install->dir ? command : NULL, "token",
					  token ? text : NULL, "expires", token ? when : NULL, "polling_cpus",
					  *install->cores.cpus ? install->cores.cpus : NULL, "slurm_cpu_spec_list",
					  *install->cores.cpus ? install->cores.slurm_cpus : NULL));
		return;
	}
	printf("%s %s\n", install->name, summary);
	polling_cores_print(&install->cores);
	if (install->dir && !install_find_weftd(install))
		printf("Start weftd with:\n\n    %s\n\n", command);
	if (token && shows_token)
		printf("Until %s, other hosts can join with:\n\n    weft join %s\n\n", when, text);
}
