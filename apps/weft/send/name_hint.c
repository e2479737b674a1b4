/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looks for a name among the sockets that listen on this machine. Whoever likes can take any name: it is a hint, no more.
 */
#include "send/name_hint.h"

#include "common/runtime_dir.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/parse.h>

/* "@weft/UID/NAME" of another user. */
static bool is_other_user(const char *socket, const char *name, unsigned long *uid)
{
	char *end;

	if (strncmp(socket, "@weft/", 6) != 0 || !isdigit((unsigned char)socket[6]))
		return false;
	*uid = strtoul(socket + 6, &end, 10);
	return *end == '/' && strcmp(end + 1, name) == 0 && *uid != geteuid();
}

/* "DIRECTORY/NAME" of another directory than ours. */
static bool is_other_directory(const char *socket, const char *name, size_t *len)
{
	const char *slash = strrchr(socket, '/'), *ours = getenv("WEFT_RUNTIME_DIR");

	if (*socket != '/' || strcmp(slash + 1, name) != 0)
		return false;
	*len = (size_t)(slash - socket);
	return *len && !(ours && strlen(ours) == *len && strncmp(ours, socket, *len) == 0);
}

static int is_uid(void *uid, char *text)
{
	return isdigit((unsigned char)*text) && strtoul(text, NULL, 10) == *(const unsigned long *)uid;
}

static bool describe(const char *socket, const char *name, char *text, size_t size_bytes)
{
	unsigned long uid;
	size_t len;
	bool is_of_other_user = is_other_user(socket, name, &uid);

	if (is_of_other_user && weft_parse_list(getenv("WEFT_ALLOWED_UIDS"), ',', is_uid, &uid) == 1)
		snprintf(text, size_bytes,
			 "but user %lu has a node of that name: it must allow user %u too, and neither may have a "
			 "runtime directory",
			 uid, geteuid());
	else if (is_of_other_user)
		snprintf(text, size_bytes,
			 "but user %lu has a node of that name, and this is user %u: run both as one user, or let each "
			 "other in by WEFT_ALLOWED_UIDS",
			 uid, geteuid());
	else if (is_other_directory(socket, name, &len))
		snprintf(text, size_bytes, "but something of that name is in %.*s: should WEFT_RUNTIME_DIR name it?",
			 (int)len, socket);
	else
		return false;
	return true;
}

bool name_hint_find(const char *name, char *text, size_t size_bytes)
{
	FILE *sockets = fopen("/proc/net/unix", "re");
	bool found = false;
	char line[512];

	while (sockets && !found && fgets(line, sizeof line, sockets)) {
		const char *socket = listener_in_line(line);

		found = socket && describe(socket, name, text, size_bytes);
	}
	if (sockets)
		fclose(sockets);
	return found;
}
