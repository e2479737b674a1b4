/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The source "etcd": each member keeps its address at PREFIX/CLUSTER/NAME, under a lease, and reads those of the others.
 */
#include "discovery/etcd_json.h"
#include "discovery/http.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/parse.h>

#define TTL_DEFAULT_S 30u
#define TTL_MAX_S 3600u
#define RENEW_MAX_NS (10 * WEFT__SECOND_NS) /* so that a lost key is soon back, however long the lease */

enum { PREFIX, TTL, CA, CERT, KEY };

struct etcd {
	struct weft__http *clients[WEFT_DISCOVERY_SEEDS_MAX]; /* of each endpoint that has been used */
	unsigned int endpoint;                                /* the one that answered last */
	json_int_t lease;                                     /* that our key is under; 0: none */
};

static struct etcd *state_of(struct weft__seed_source *source)
{
	if (!source->state && !(source->state = calloc(1, sizeof(struct etcd))))
		weft_set_error(WEFT_ENOMEM, "no memory for a connection");
	return source->state;
}

/* Takes the request; gives the answer unless out is NULL. After a failure the next call goes to the next endpoint. */
static int call(struct weft__seed_source *source, const struct weft__inquirer *who, const char *path, json_t *request,
		json_t **out)
{
	struct etcd *etcd = source->state;
	struct weft__tls_files files = {source->options[CA], source->options[CERT], source->options[KEY]};
	struct weft__http **client = &etcd->clients[etcd->endpoint];
	json_t *unwanted = NULL;
	int rc = *client ? 0 : weft__http_open(source->targets[etcd->endpoint], &files, client);

	if (rc == 0)
		rc = weft__http_post(*client, who, path, request, out ? out : &unwanted);
	if (rc < 0 && rc != -WEFT_ECANCELED)
		etcd->endpoint = (etcd->endpoint + 1) % source->target_count;
	json_decref(request);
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

/* In seconds, rounded up, as etcd counts no less. 0: it is not valid. */
static unsigned int ttl_of(const struct weft__seed_source *source)
{
	uint64_t ttl_ns = TTL_DEFAULT_S * WEFT__SECOND_NS;

	if (source->options[TTL] && weft_parse_duration(source->options[TTL], WEFT__SECOND_NS, WEFT__SECOND_NS,
							TTL_MAX_S * WEFT__SECOND_NS, &ttl_ns) < 0)
		return 0;
	return (unsigned int)howmany(ttl_ns, WEFT__SECOND_NS);
}

/* Serializable: an etcd that has lost its own majority still knows where to look. */
static int ask(struct weft__seed_source *source, const struct weft__inquirer *who, struct weft__seeds *seeds)
{
	char folder[WEFT__ETCD_KEY_BYTES], end[WEFT__ETCD_KEY_BYTES], own[2 * WEFT__ETCD_KEY_BYTES];
	json_t *request, *answer = NULL;
	int rc;

	if (!state_of(source))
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
	int rc = call(source, who, "v3/lease/grant", json_pack("{si}", "TTL", (int)ttl_of(source)), &answer);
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
	const struct etcd *etcd = state_of(source);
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
		*again_ns = MIN(ttl_of(source) * WEFT__SECOND_NS / 3, RENEW_MAX_NS);
	return rc;
}

static void leave(struct weft__seed_source *source, const struct weft__inquirer *who)
{
	struct etcd *etcd = source->state;

	if (etcd->lease) /* if that fails, it expires */
		(void)call(source, who, "v3/lease/revoke", json_pack("{sI}", "ID", etcd->lease), NULL);
	for (unsigned int i = 0; i < source->target_count; i++)
		if (etcd->clients[i])
			weft__http_close(etcd->clients[i]);
	free(etcd);
}

static int check(const struct weft__seed_source *source)
{
	bool wants_tls = source->options[CA] || source->options[CERT] || source->options[KEY];

	for (unsigned int i = 0; i < source->target_count; i++) {
		const char *url = source->targets[i];

		if (strchr(url, '@'))
			return weft_set_error(WEFT_EINVAL, "etcd: no user or password is sent: use cert= and key=");
		if (strncmp(url, "https://", 8) != 0 && (wants_tls || strncmp(url, "http://", 7) != 0))
			return weft_set_error(WEFT_EINVAL, "etcd: \"%.100s\" is no URL such as http%s://10.0.0.1:2379",
					      url, wants_tls ? "s" : "");
		if (weft__http_check(url) < 0)
			return weft_set_error(WEFT_EINVAL, "etcd: %s", weft_last_error());
	}
	if (source->options[KEY] && !source->options[CERT])
		return weft_set_error(WEFT_EINVAL, "etcd: key= needs cert=");
	return ttl_of(source)
		       ? 0
		       : weft_set_error(WEFT_EINVAL, "etcd: ttl is 1 to %u seconds: %s", TTL_MAX_S, weft_last_error());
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
