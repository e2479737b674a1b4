/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes as sources, as a message of the DNS, and as an answer of etcd, Consul or Kubernetes; and any name comes back from
 * etcd as it was sent.
 */
#include "discovery/catalog_json.h"
#include "discovery/dns_answer.h"
#include "discovery/etcd_json.h"
#include "fuzz.h"

#include <arpa/nameser.h>
#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

static struct weft__seeds seeds;

static void read_answer(json_t *answer, const char *folder)
{
	seeds.count = 0;
	(void)weft__etcd_number(json_object_get(answer, "result"), "TTL");
	(void)weft__etcd_holds(answer, "", 1);
	weft__etcd_seeds(answer, folder, "", &seeds);
	json_decref(answer);
}

static void read_catalogs(json_t *answer)
{
	seeds.count = 0;
	(void)weft__consul_seeds(answer, "udp", &(struct weft__inquirer){.name = "m1"}, &seeds);
	(void)weft__kubernetes_seeds(answer, "udp", NULL, &seeds);
	(void)weft__kubernetes_seeds(answer, "udp", "metrics", &seeds);
	for (unsigned int i = 0; i < seeds.count; i++)
		WEFT_ASSERT(weft__seed_is_plain(seeds.texts[i]));
	json_decref(answer);
}

static void on_record(void *user, const char *host, unsigned int port)
{
	WEFT_ASSERT(*host && strlen(host) < NS_MAXDNAME && (port != 0) == (*(const int *)user == ns_t_srv));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	char *text = strndup(len_bytes ? (const char *)data : "", len_bytes);
	int types[] = {ns_t_a, ns_t_aaaa, ns_t_srv};

	for (int *type = types; type < types + 3; type++)
		WEFT_ASSERT(weft__dns_answer_read(data, (int)len_bytes, *type, on_record, type) <= INT32_MAX);
	(void)weft_discovery_check(text);
	read_answer(json_loads(text, 0, NULL), "/weft/weft/");
	read_catalogs(json_loads(text, 0, NULL));
	if (strlen(text) < WEFT__ETCD_KEY_BYTES) {
		read_answer(json_pack("{s[{so}]}", "kvs", "key", weft__etcd_bytes(text)), "");
		WEFT_ASSERT(seeds.count == weft__seed_is_plain(text));
		WEFT_ASSERT(!seeds.count || strcmp(seeds.texts[0], text) == 0);
	}
	free(text);
	return 0;
}
