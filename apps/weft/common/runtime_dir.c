/* SPDX-License-Identifier: Apache-2.0 */
#include "common/runtime_dir.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <weft/errors.h>
#include <weft/log.h>

#define VARIABLE "WEFT_RUNTIME_DIR"
#define USUAL_DIR "/run/weft"
#define PATH_BYTES 112
#define LISTENS 0x10000u
#define SEQPACKET 5u

enum finding { FOUND_NONE, FOUND_HERE, FOUND_ELSEWHERE, FOUND_SEVERAL };

const char *listener_in_line(char *line)
{
	unsigned int flags, type;
	int at = 0;

	line[strcspn(line, "\n")] = 0;
	if (sscanf(line, "%*x: %*x %*x %x %x %*x %*u %n", &flags, &type, &at) < 2 || !at)
		return NULL;
	for (const char *c = line + at; *c; c++)
		if (!isgraph((unsigned char)*c))
			return NULL; /* none of ours, and not to be shown */
	return flags == LISTENS && type == SEQPACKET ? line + at : NULL;
}

/* A member's socket is DIR/CLUSTER@SLOT, or the abstract @weft/UID/CLUSTER@SLOT, for which dir is "". */
static bool is_member_socket(const char *socket, const char *cluster, char dir[PATH_BYTES])
{
	const char *slash = strrchr(socket, '/');
	size_t len = strlen(cluster);

	if (!slash || strncmp(slash + 1, cluster, len) != 0 || slash[1 + len] != '@' || !isdigit(slash[2 + len]) ||
	    (*socket != '/' && strncmp(socket, "@weft/", 6) != 0))
		return false;
	snprintf(dir, PATH_BYTES, "%.*s", *socket == '/' ? (int)(slash - socket) : 0, socket);
	return true;
}

/* A container with its own network namespace sees the file, but not the host's table of sockets. */
static bool is_in_usual_dir(const char *cluster)
{
	char path[2 * PATH_BYTES];
	struct stat info;

	snprintf(path, sizeof path, USUAL_DIR "/%s@0", cluster);
	return stat(path, &info) == 0 && S_ISSOCK(info.st_mode);
}

static enum finding find(const char *cluster, char found[PATH_BYTES])
{
	const char *own = getenv(VARIABLE) ?: "", *name = cluster ?: getenv("WEFT_CLUSTER");
	FILE *sockets = fopen("/proc/net/unix", "re");
	enum finding finding = FOUND_NONE;
	char line[512], dir[PATH_BYTES];

	name = name && *name ? name : "weft";
	while (sockets && finding != FOUND_HERE && fgets(line, sizeof line, sockets)) {
		const char *socket = listener_in_line(line);

		if (!socket || !is_member_socket(socket, name, dir))
			continue;
		if (strcmp(dir, own) == 0)
			finding = FOUND_HERE;
		else
			finding = finding == FOUND_NONE || (finding == FOUND_ELSEWHERE && strcmp(dir, found) == 0)
					  ? FOUND_ELSEWHERE
					  : FOUND_SEVERAL;
		stpcpy(found, dir);
	}
	if (sockets)
		fclose(sockets);
	if (finding != FOUND_NONE || *own || !is_in_usual_dir(name))
		return finding;
	stpcpy(found, USUAL_DIR);
	return FOUND_ELSEWHERE;
}

bool runtime_dir_adopt(const char *cluster)
{
	char dir[PATH_BYTES];
	struct stat run;

	return !getenv(VARIABLE) && find(cluster, dir) == FOUND_ELSEWHERE && strncmp(dir, "/run/", 5) == 0 &&
	       dir[5] != '.' && !strchr(dir + 5, '/') && stat("/run", &run) == 0 && !(run.st_mode & 022) &&
	       setenv(VARIABLE, dir, 0) == 0;
}

bool runtime_dir_explain(const char *cluster)
{
	char dir[PATH_BYTES];

	if (find(cluster, dir) < FOUND_ELSEWHERE)
		return false;
	if (*dir)
		weft_set_error(WEFT_ECONNREFUSED, "weftd has the runtime directory %s: set " VARIABLE "=%s", dir, dir);
	else
		weft_set_error(WEFT_ECONNREFUSED, "weftd has no runtime directory: unset " VARIABLE);
	return true;
}

bool runtime_dir_warn(const char *cluster)
{
	bool is_elsewhere = runtime_dir_explain(cluster);

	if (is_elsewhere)
		weft_log(WEFT_LOG_WARN, "fallback", "topics stay on this host, because %s", weft_last_error());
	return is_elsewhere;
}
