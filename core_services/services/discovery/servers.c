/* SPDX-License-Identifier: Apache-2.0 */
/* What the sources that use HTTP share. */
#include "discovery/servers.h"

#include <stdio.h>
#include <string.h>

int weft__server_check(const struct weft__seed_source *source, const char *url, const struct weft__tls_files *files,
		       unsigned int port)
{
	bool wants_tls = files->ca || files->cert || files->key;
	const char *kind = source->kind->name;

	if (strchr(url, '@'))
		return weft_set_error(WEFT_EINVAL, "%s: no user or password is sent: write %s", kind,
				      source->kind->usage);
	if (strncmp(url, "https://", 8) != 0 && (wants_tls || strncmp(url, "http://", 7) != 0))
		return weft_set_error(WEFT_EINVAL, "%s: \"%.100s\" is not a URL such as http%s://10.0.0.1:%u", kind,
				      url, wants_tls ? "s" : "", port);
	if (weft__http_check(url) < 0)
		return weft_set_error(WEFT_EINVAL, "%s: %s", kind, weft_last_error());
	return files->key && !files->cert ? weft_set_error(WEFT_EINVAL, "%s: key= needs cert=", kind) : 0;
}

int weft__servers_call(struct weft__servers *servers, const struct weft__seed_source *source,
		       const struct weft__tls_files *files, const struct weft__inquirer *who,
		       struct weft__http_request *request, json_t **out)
{
	struct weft__http **client = &servers->clients[servers->current];
	int rc = *client ? 0 : weft__http_open(source->targets[servers->current], files, client);

	if (rc == 0)
		rc = weft__http_call(*client, who, request, out);
	if (rc < 0 && rc != -WEFT_ECANCELED)
		servers->current = (servers->current + 1) % source->target_count;
	return rc;
}

void weft__servers_close(struct weft__servers *servers)
{
	for (unsigned int i = 0; i < WEFT_DISCOVERY_SEEDS_MAX; i++)
		if (servers->clients[i])
			weft__http_close(servers->clients[i]);
}

char *weft__url_escape(const char *text, char *out)
{
	char *to = out;

	for (; *text; text++)
		if (strchr("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~", *text))
			*to++ = *text;
		else
			to += sprintf(to, "%%%02X", (unsigned char)*text);
	*to = '\0';
	return out;
}
