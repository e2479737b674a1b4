/* SPDX-License-Identifier: Apache-2.0 */
/* The source "consul": each member registers with an agent, under a TTL check, and reads the service's healthy instances. */
#include "discovery/catalog_json.h"
#include "discovery/servers.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ID_BYTES 160
#define PATH_BYTES (3 * WEFT__SEED_MAX + 64)

enum { SERVICE, TOKEN, TTL, REGISTER, NET, CA, CERT, KEY };

struct consul {
	struct weft__servers agents;
	bool is_registered;
};

static struct weft__tls_files files_of(const struct weft__seed_source *source)
{
	return (struct weft__tls_files){source->options[CA], source->options[CERT], source->options[KEY]};
}

static const char *service_of(const struct weft__seed_source *source, const struct weft__inquirer *who)
{
	return source->options[SERVICE] ?: who->cluster;
}

static char *id_of(const struct weft__inquirer *who, char id[ID_BYTES])
{
	snprintf(id, ID_BYTES, "weft:%s:%s", who->cluster, who->name);
	return id;
}

static int call(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__http_request *request,
		json_t **out)
{
	struct weft__tls_files files = files_of(source);
	struct consul *consul = source->state;
	int rc;

	request->token_file = source->options[TOKEN];
	rc = weft__servers_call(&consul->agents, source, &files, who, request, out);
	if (request->status == 401 || request->status == 403)
		return weft_set_error(rc, "%s; token= needs service:write on \"%s\", and node:read", weft_last_error(),
				      service_of(source, who));
	return rc;
}

/* A PUT without a body to PREFIX and this member's id. */
static int put_own(struct weft__seed_source *source, const struct weft__inquirer *who, const char *prefix, long *status)
{
	char id[ID_BYTES], path[PATH_BYTES];
	struct weft__http_request request = {.method = "PUT", .path = path};
	int rc;

	weft__url_escape(id_of(who, id), stpcpy(path, prefix));
	rc = call(source, who, &request, NULL);
	*status = request.status;
	return rc;
}

/* A stale read: Consul servers that have lost their leader still know where to look. The API has no paging. */
static int ask(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	char name[3 * WEFT__SEED_MAX + 1], path[PATH_BYTES];
	struct weft__http_request request = {.method = "GET", .path = path};
	json_t *answer = NULL;
	int rc;

	if (!weft__source_state(source, sizeof(struct consul)))
		return -WEFT_ENOMEM;
	snprintf(path, sizeof path, "v1/health/service/%s?passing=true&stale",
		 weft__url_escape(service_of(source, who), name));
	rc = call(source, who, &request, &answer)
		     ?: weft__consul_seeds(answer, source->options[NET] ?: "udp", who, seeds);
	/* Consul leaves out what the token may not read, without an error. */
	if (rc == 0 && request.is_filtered && !json_array_size(answer))
		rc = weft_set_error(WEFT_EACCES, "ACLs hide all instances: token= needs service:read and node:read");
	json_decref(answer);
	return rc;
}

/* For Consul's SRV records: gives the first "NET:HOST:PORT" on net (NULL: any), or NULL. */
static json_t *host_and_port(const char *addresses, const char *net)
{
	char copy[WEFT__SEED_MAX], *rest = copy, *host;

	snprintf(copy, sizeof copy, "%s", addresses);
	while ((host = strsep(&rest, "+"))) {
		const char *own_net = strsep(&host, ":");
		char *colon = host ? strrchr(host, ':') : NULL;
		int port = colon ? (int)weft__source_number(colon + 1, UINT16_MAX) : 0;

		if (!port || (net && strcmp(net, own_net) != 0))
			continue;
		*colon = '\0';
		host += *host == '[';
		return json_pack("{ss% si}", "Address", host, strcspn(host, "]%"), "Port", port);
	}
	return NULL;
}

static int register_member(struct weft__seed_source *source, const struct weft__inquirer *who, unsigned int ttl_s)
{
	char id[ID_BYTES];
	json_t *body = json_pack("{ss ss s{ss ss} s{so ss ss}}", "ID", id_of(who, id), "Name", service_of(source, who),
				 "Meta", WEFT__CONSUL_NAME, who->name, WEFT__CONSUL_ADDRESS, who->address, "Check",
				 "TTL", json_sprintf("%us", ttl_s), "Status", "passing",
				 "DeregisterCriticalServiceAfter", "1m");
	struct weft__http_request request = {.method = "PUT", .path = "v1/agent/service/register", .body = body};
	int rc;

	json_object_update_new(body, host_and_port(who->address, source->options[NET] ?: "udp")
					     ?: host_and_port(who->address, NULL));
	rc = body ? call(source, who, &request, NULL) : weft_set_error(WEFT_ENOMEM, "no memory for a request");
	json_decref(body);
	return rc;
}

static int announce(struct weft__seed_source *source, const struct weft__inquirer *who, uint64_t *again_ns)
{
	struct consul *consul = weft__source_state(source, sizeof *consul);
	unsigned int ttl_s = weft__source_ttl(source->options[TTL]);
	int rc = 0;

	if (!consul)
		return -WEFT_ENOMEM;
	if (!consul->is_registered) {
		rc = register_member(source, who, ttl_s);
		consul->is_registered = rc == 0 || rc == -WEFT_ECANCELED; /* then it may be, and is withdrawn next */
	}
	if (rc == 0) { /* also after registering, since a check that existed keeps its status */
		long status;

		rc = put_own(source, who, "v1/agent/check/pass/service:", &status);
		if (status == 404 || status == 500) /* the agent does not know the check; older ones say 500 */
			consul->is_registered = false;
	}
	*again_ns = weft__source_renewal_ns(ttl_s);
	return rc;
}

static bool announces(const struct weft__seed_source *source)
{
	return !source->options[REGISTER] || strcmp(source->options[REGISTER], "yes") == 0;
}

static void leave(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	struct consul *consul = source->state;
	long status;

	if (consul->is_registered) /* if this fails, the check expires */
		(void)put_own(source, who, "v1/agent/service/deregister/", &status);
	weft__servers_close(&consul->agents);
	free(consul);
}

static int check(const struct weft__seed_source *source)
{
	struct weft__tls_files files = files_of(source);

	for (unsigned int i = 0; i < source->target_count; i++)
		if (weft__server_check(source, source->targets[i], &files, 8500) < 0)
			return -WEFT_EINVAL;
	if (!announces(source) && strcmp(source->options[REGISTER], "no") != 0)
		return weft_set_error(WEFT_EINVAL, "consul: register is yes or no");
	return weft__source_check_ttl(source, source->options[TTL])
		       ?: weft__source_check_net(source, source->options[NET]);
}

const struct weft__source_kind weft__consul_source = {
	.name = "consul",
	.usage =
		"consul URL... [service=NAME] [token=FILE] [ttl=TIME] [register=no] [net=NET] [ca=FILE] [cert=FILE] [key=FILE]",
	.options = {[SERVICE] = "service",
		    [TOKEN] = "token",
		    [TTL] = "ttl",
		    [REGISTER] = "register",
		    [NET] = "net",
		    [CA] = "ca",
		    [CERT] = "cert",
		    [KEY] = "key"},
	.check = check,
	.ask = ask,
	.announce = announce,
	.announces = announces,
	.leave = leave,
};
