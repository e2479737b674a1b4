/* SPDX-License-Identifier: Apache-2.0 */
#include "common/hosts.h"

#include "access/rules.h"
#include "overlay/query.h"

#include <stdlib.h>
#include <string.h>
#include <weft/config.h>
#include <weft_internal/boot_id.h>

#define NAMES_SHOWN 3
#define ANSWER_NS INT64_C(5000000000)

const char *hosts_own_name(const struct cluster *cluster, char name[WEFT_NAME_MAX + 1])
{
	snprintf(name, WEFT_NAME_MAX + 1, "%s", weft_control_member(cluster->control) ?: "");
	return name;
}

json_t *hosts_list(const struct cluster *cluster)
{
	json_t *reply, *hosts, *host, *sorted;
	size_t i;

	if (overlay_query(cluster, json_pack("{ss}", "op", "members"), &reply) < 0)
		return NULL;
	hosts = json_object();
	sorted = sorted_by_name(json_object_get(reply, "members"));
	json_array_foreach(sorted, i, host)
		json_object_set(hosts, text_field(host, "name"), host);
	json_decref(sorted);
	json_decref(reply);
	return hosts;
}

bool hosts_is_removed(const struct cluster *cluster, const char *name)
{
	char path[sizeof ACCESS_REMOVED_FOLDER + WEFT_NAME_MAX];
	struct weft_config_entry *entry = NULL;
	int rc;

	snprintf(path, sizeof path, ACCESS_REMOVED_FOLDER "%s", name);
	rc = weft_config_fetch(cluster->control, ACCESS_NAMESPACE, path, WEFT_CONFIG_STALE, cluster_deadline(cluster),
			       &entry);
	free(entry);
	return rc == 0;
}

json_t *hosts_older(json_t *hosts)
{
	json_t *names = json_array(), *host;
	const char *name;

	/* An older weftd lists its members without a version. */
	json_object_foreach(hosts, name, host)
		if (json_object_get(host, "boot_id") &&
		    (!json_object_get(host, "version") || strcmp(text_field(host, "version"), WEFT__VERSION_OLD) == 0))
			json_array_append_new(names, json_string(name));
	return names;
}

json_t *hosts_ask(const struct cluster *cluster, json_t *request, json_t *missing, uint64_t timeout_ns)
{
	struct cluster patient = *cluster;
	json_t *reply, *answers, *name;
	size_t i;

	patient.timeout_ns = 2 * timeout_ns; /* a partial result comes only after timeout_ns */
	if (overlay_query(&patient,
			  json_pack("{ss ss so* sb sI}", "op", "query", "kind", "host", "request", request, "local",
				    !missing, "timeout_ns", (json_int_t)timeout_ns),
			  &reply) < 0)
		return NULL;
	answers = json_object();
	json_object_update(answers, json_object_get(reply, "answer"));
	json_array_foreach(json_object_get(reply, "missing"), i, name)
		json_object_set_new(missing, json_string_value(name), json_true());
	json_decref(reply);
	return answers;
}

int hosts_ask_one(const struct cluster *cluster, const char *host, const char *kind, json_t *request, json_t **result)
{
	const struct cluster patient = {.control = cluster->control, .timeout_ns = 2 * ANSWER_NS};

	return overlay_query(&patient,
			     json_pack("{ss ss ss so sI}", "op", "query", "kind", kind, "to", host, "request", request,
				       "timeout_ns", (json_int_t)ANSWER_NS),
			     result);
}

const char *hosts_join(const json_t *names, const char *separator, char *text, size_t size_bytes)
{
	size_t count = json_array_size(names), len = 0;

	*text = '\0';
	for (size_t i = 0; i < count && i < NAMES_SHOWN && len < size_bytes; i++)
		len += (size_t)snprintf(text + len, size_bytes - len, "%s%s", i ? separator : "",
					json_string_value(json_array_get(names, i)));
	if (count > NAMES_SHOWN && len < size_bytes)
		snprintf(text + len, size_bytes - len, " and %zu more", count - NAMES_SHOWN);
	return text;
}
