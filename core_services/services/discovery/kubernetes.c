/* SPDX-License-Identifier: Apache-2.0 */
/* The source "kubernetes": lists the EndpointSlices of a Service. Seeds are needed seldom, so it keeps no watch. */
#include "discovery/catalog_json.h"
#include "discovery/servers.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define POD_ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount"
#define LABEL_MAX 63
#define PAGE_SLICES 8 /* of up to 100 endpoints each, by default */
#define PAGES_MAX 32
#define CURSOR_MAX 2048
#define FILE_BYTES (WEFT__SEED_MAX + 16)

enum { SERVER, ACCOUNT, NAMESPACE, PORT, NET };

struct kubernetes {
	struct weft__http *client;
	char url[WEFT__SEED_MAX + 1], ns[LABEL_MAX + 1];
	char token_file[FILE_BYTES], ca_file[FILE_BYTES]; /* "": there is no account */
};

static int check_label(const char *what, const char *text)
{
	if (*text && strlen(text) <= LABEL_MAX && !text[strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-")])
		return 0;
	return weft_set_error(WEFT_EINVAL, "kubernetes: the %s \"%.80s\" is not 1 to %d of [a-z0-9-]", what, text,
			      LABEL_MAX);
}

static int find_server(const struct weft__seed_source *source, char url[WEFT__SEED_MAX + 1])
{
	const char *host, *port;

	if (source->options[SERVER]) {
		snprintf(url, WEFT__SEED_MAX + 1, "%s", source->options[SERVER]);
		return 0;
	}
	host = secure_getenv("KUBERNETES_SERVICE_HOST");
	port = secure_getenv("KUBERNETES_SERVICE_PORT");
	if (!host || !port)
		return weft_set_error(WEFT_ENOENT, "KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set: "
						   "outside a pod, give server= and account=");
	snprintf(url, WEFT__SEED_MAX + 1, strchr(host, ':') ? "https://[%.255s]:%.8s" : "https://%.255s:%.8s", host,
		 port);
	return 0;
}

/* The pod's own token is never sent to a server that the settings name, unless they name the account too. */
static int open_client(const struct weft__seed_source *source, struct kubernetes *kubernetes)
{
	const char *account = source->options[ACCOUNT] ?: source->options[SERVER] ? NULL : POD_ACCOUNT;
	struct weft__tls_files files = {.ca = account ? kubernetes->ca_file : NULL};
	char file[FILE_BYTES];
	int rc = find_server(source, kubernetes->url);

	snprintf(kubernetes->ns, sizeof kubernetes->ns, "%s", source->options[NAMESPACE] ?: "default");
	if (rc == 0 && account) {
		snprintf(kubernetes->token_file, FILE_BYTES, "%s/token", account);
		snprintf(kubernetes->ca_file, FILE_BYTES, "%s/ca.crt", account);
		snprintf(file, sizeof file, "%s/namespace", account);
		if (!source->options[NAMESPACE])
			rc = weft__read_word(file, kubernetes->ns, sizeof kubernetes->ns);
	}
	return rc ?: check_label("namespace", kubernetes->ns) ?: weft__http_open(kubernetes->url, &files, &kubernetes->client);
}

static int explain(const struct kubernetes *kubernetes, long status, int rc)
{
	if (status == 401)
		return weft_set_error(rc, "%s; the token in account= is missing, expired or of another cluster",
				      weft_last_error());
	if (status == 403)
		return weft_set_error(rc, "%s; grant it list on endpointslices in namespace %s", weft_last_error(),
				      kubernetes->ns);
	if (status == 404)
		return weft_set_error(rc, "%s; EndpointSlices need Kubernetes 1.21 or later", weft_last_error());
	return status == 410 ? weft_set_error(WEFT_EEXPIRED, "%s", weft_last_error()) : rc;
}

/* cursor is the page's continue token, and becomes the next one's; "" at both ends. Returns as weft__kubernetes_seeds. */
static int read_page(struct weft__seed_source *source, const struct weft__inquirer *who, char cursor[CURSOR_MAX + 1],
		     struct weft__seeds *seeds)
{
	struct kubernetes *kubernetes = source->state;
	char path[3 * CURSOR_MAX + 320];
	struct weft__http_request request = {"GET", path,
					     .token_file = *kubernetes->token_file ? kubernetes->token_file : NULL};
	int len = sprintf(path,
			  "apis/discovery.k8s.io/v1/namespaces/%.63s/endpointslices"
			  "?labelSelector=kubernetes.io%%2Fservice-name%%3D%.63s&limit=%d%s",
			  kubernetes->ns, source->targets[0], PAGE_SLICES, *cursor ? "&continue=" : "");
	json_t *list = NULL;
	const char *next;
	int rc;

	weft__url_escape(cursor, path + len);
	rc = weft__http_call(kubernetes->client, who, &request, &list);
	if (rc < 0)
		return explain(kubernetes, request.status, rc);
	rc = weft__kubernetes_seeds(list, source->options[NET] ?: "udp", source->options[PORT], seeds);
	next = json_string_value(json_object_get(json_object_get(list, "metadata"), "continue")) ?: "";
	if (snprintf(cursor, CURSOR_MAX + 1, "%s", next) > CURSOR_MAX)
		rc = weft_set_error(WEFT_EPROTO, "the continue token is longer than %d bytes", CURSOR_MAX);
	json_decref(list);
	return rc;
}

static int read_pages(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	char cursor[CURSOR_MAX + 1] = "";
	bool lacks_port = false;

	seeds->count = 0;
	for (unsigned int page = 0; page < PAGES_MAX; page++) {
		int rc = read_page(source, who, cursor, seeds);

		if (rc < 0)
			return rc;
		lacks_port |= rc > 0;
		if (!*cursor || seeds->count == WEFT_DISCOVERY_SEEDS_MAX)
			break;
	}
	if (!seeds->count && lacks_port)
		return weft_set_error(WEFT_ENOENT, "the service has no port named %s: give its name or number in port=",
				      source->options[PORT] ?: "weft");
	return !seeds->count && *cursor ? weft_set_error(WEFT_ERANGE, "no endpoint in the first %d pages", PAGES_MAX)
					: 0;
}

static int ask(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	struct kubernetes *kubernetes = weft__source_state(source, sizeof *kubernetes);
	int rc;

	if (!kubernetes)
		return -WEFT_ENOMEM;
	rc = kubernetes->client ? 0 : open_client(source, kubernetes);
	rc = rc ?: read_pages(source, who, seeds);
	return rc == -WEFT_EEXPIRED ? read_pages(source, who, seeds) : rc; /* the continue token is too old */
}

static void leave(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	struct kubernetes *kubernetes = source->state;

	(void)who;
	if (kubernetes->client)
		weft__http_close(kubernetes->client);
	free(kubernetes);
}

static int check(const struct weft__seed_source *source)
{
	const char *server = source->options[SERVER], *ns = source->options[NAMESPACE], *port = source->options[PORT];

	if (source->target_count > 1)
		return weft_set_error(WEFT_EINVAL, "kubernetes takes one service: make \"%.100s\" a source of its own",
				      source->targets[1]);
	if (server &&
	    weft__server_check(source, server, &(struct weft__tls_files){.ca = source->options[ACCOUNT]}, 6443))
		return -WEFT_EINVAL;
	if (port && !port[strspn(port, "0123456789")] && !weft__source_number(port, UINT16_MAX))
		return weft_set_error(WEFT_EINVAL, "kubernetes: port is a name, or a number from 1 to 65535");
	if (check_label("service", source->targets[0]) || (ns && check_label("namespace", ns)))
		return -WEFT_EINVAL;
	return weft__source_check_net(source, source->options[NET]);
}

const struct weft__source_kind weft__kubernetes_source = {
	.name = "kubernetes",
	.usage = "kubernetes SERVICE [namespace=NAME] [port=NAME|NUMBER] [net=NET] [server=URL] [account=DIR]",
	.options =
		{[SERVER] = "server", [ACCOUNT] = "account", [NAMESPACE] = "namespace", [PORT] = "port", [NET] = "net"},
	.check = check,
	.ask = ask,
	.leave = leave,
};
