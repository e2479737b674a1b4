/* SPDX-License-Identifier: Apache-2.0 */
/*
 * notified PATH: hears what systemd would at $NOTIFY_SOCKET, and prints each message as a line.
 */
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

int main(int argc, char **argv)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int fd = socket(AF_UNIX, SOCK_DGRAM, 0);
	char text[512];

	snprintf(address.sun_path, sizeof address.sun_path, "%s", argv[argc - 1]);
	if (bind(fd, (struct sockaddr *)&address, sizeof address) == 0)
		for (ssize_t len; (len = recv(fd, text, sizeof text, 0)) > 0; fflush(stdout))
			for (ssize_t i = 0; i < len; i++)
				putchar(text[i] == '\n' && i < len - 1 ? ' ' : text[i]);
	perror("notified");
	return 1;
}
