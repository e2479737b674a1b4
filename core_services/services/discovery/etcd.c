/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The source "etcd": each member keeps its address at PREFIX/CLUSTER/NAME, under a lease, and reads those of the others.
 */
#include "discovery/etcd_json.h"
#include "discovery/servers.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/log.h>

enum { PREFIX, TTL, CA, CERT, KEY };

struct etcd {
	struct weft__servers endpoints;
	json_int_t lease; /* that our key is under; 0: none */
};

static struct weft__tls_files files_of(const struct weft__seed_source *source)
{
	return (struct weft__tls_files){source->options[CA], source->options[CERT], source->options[KEY]};
}

/* Takes the body; gives the answer unless out is NULL. */
static int call(struct weft__seed_source *source, const struct weft__inquirer *who, const char *path, json_t *body,
		json_t **out)
{
	struct weft__http_request request = {.method = "POST", .path = path, .body = body};
	struct weft__tls_files files = files_of(source);
	struct etcd *etcd = source->state;
	json_t *unwanted = NULL;
	int rc = body ? weft__servers_call(&etcd->endpoints, source, &files, who, &request, out ? out : &unwanted)
		      : weft_set_error(WEFT_ENOMEM, "no memory for a request");

	json_decref(body);
	json_decref(unwanted);
	return rc;
}

static char *key_of(const struct weft__seed_source *source, const struct weft__inquirer *who, const char *name,
		    char key[WEFT__ETCD_KEY_BYTES])
{
	snprintf(key, WEFT__ETCD_KEY_BYTES, "%s/%s/%s", source->options[PREFIX] ? source->options[PREFIX] : "/weft",
		 who->cluster, name);
	return key;
}

/* Serializable: an etcd that has lost its own majority still knows where to look. */
static int ask(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	char folder[WEFT__ETCD_KEY_BYTES], end[WEFT__ETCD_KEY_BYTES], own[2 * WEFT__ETCD_KEY_BYTES];
	json_t *request, *answer = NULL;
	int rc;

	if (!weft__source_state(source, sizeof(struct etcd)))
		return -WEFT_ENOMEM;
	strcpy(end, key_of(source, who, "", folder));
	end[strlen(end) - 1]++;
	request = json_pack("{so so si sb}", "key", weft__etcd_bytes(folder), "range_end", weft__etcd_bytes(end),
			    "limit", WEFT_DISCOVERY_SEEDS_MAX + 1, "serializable", true);
	rc = call(source, who, "v3/kv/range", request, &answer);
	snprintf(own, sizeof own, "%s%s%s", who->name, *who->address ? "=" : "", who->address);
	weft__etcd_seeds(answer, folder, own, seeds);
	json_decref(answer);
	return rc;
}

static int keep_alive(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	struct etcd *etcd = source->state;
	json_t *answer = NULL;
	int rc = call(source, who, "v3/lease/keepalive", json_pack("{sI}", "ID", etcd->lease), &answer);

	if (rc == 0 && weft__etcd_number(json_object_get(answer, "result"), "TTL") <= 0)
		etcd->lease = 0; /* it has expired, and the key is gone with it */
	json_decref(answer);
	return rc;
}

static int put(struct weft__seed_source *source, const struct weft__inquirer *who, json_int_t lease)
{
	char key[WEFT__ETCD_KEY_BYTES];
	json_t *request = json_pack("{so so sI}", "key", weft__etcd_bytes(key_of(source, who, who->name, key)), "value",
				    weft__etcd_bytes(who->address), "lease", lease);

	return call(source, who, "v3/kv/put", request, NULL);
}

static int put_under_new_lease(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	struct etcd *etcd = source->state;
	json_t *answer = NULL;
	int rc = call(source, who, "v3/lease/grant",
		      json_pack("{si}", "TTL", (int)weft__source_ttl(source->options[TTL])), &answer);
	json_int_t lease = weft__etcd_number(answer, "ID");

	json_decref(answer);
	if (!lease)
		return rc < 0 ? rc : weft_set_error(WEFT_EPROTO, "the answer has no lease: is that etcd 3.4 or later?");
	rc = put(source, who, lease);
	if (rc == 0 || rc == -WEFT_ECANCELED) /* then it may be there, and is about to be withdrawn */
		etcd->lease = lease;
	return rc;
}

/* A lease outlives a key that is deleted or overwritten. It is read first, since each put adds to etcd's history. */
static int restore_key(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	const struct etcd *etcd = source->state;
	char key[WEFT__ETCD_KEY_BYTES];
	json_t *request = json_pack("{so}", "key", weft__etcd_bytes(key_of(source, who, who->name, key))),
	       *answer = NULL;
	int rc = call(source, who, "v3/kv/range", request, &answer);
	bool is_intact = weft__etcd_holds(answer, who->address, etcd->lease);

	json_decref(answer);
	if (rc < 0 || is_intact)
		return rc;
	weft_log(WEFT_LOG_WARN, "discovery", "key %s was deleted or changed in etcd, and is written again", key);
	return put(source, who, etcd->lease);
}

static int announce(struct weft__seed_source *source, const struct weft__inquirer *who, uint64_t *again_ns)
{
	const struct etcd *etcd = weft__source_state(source, sizeof *etcd);
	int rc = 0;

	if (!etcd)
		return -WEFT_ENOMEM;
	if (etcd->lease)
		rc = keep_alive(source, who);
	if (!etcd->lease)
		rc = put_under_new_lease(source, who);
	else if (rc == 0)
		rc = restore_key(source, who);
	if (rc == 0)
		*again_ns = weft__source_renewal_ns(weft__source_ttl(source->options[TTL]));
	return rc;
}

static void leave(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	struct etcd *etcd = source->state;

	if (etcd->lease) /* if that fails, it expires */
		(void)call(source, who, "v3/lease/revoke", json_pack("{sI}", "ID", etcd->lease), NULL);
	weft__servers_close(&etcd->endpoints);
	free(etcd);
}

static int check(const struct weft__seed_source *source)
{
	struct weft__tls_files files = files_of(source);

	for (unsigned int i = 0; i < source->target_count; i++)
		if (weft__server_check(source, source->targets[i], &files, 2379) < 0)
			return -WEFT_EINVAL;
	return weft__source_check_ttl(source, source->options[TTL]);
}

const struct weft__source_kind weft__etcd_source = {
	.name = "etcd",
	.usage = "etcd URL... [prefix=KEY] [ttl=TIME] [ca=FILE] [cert=FILE] [key=FILE]",
	.options = {[PREFIX] = "prefix", [TTL] = "ttl", [CA] = "ca", [CERT] = "cert", [KEY] = "key"},
	.check = check,
	.ask = ask,
	.announce = announce,
	.leave = leave,
};
