/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access rules (docs/operate/access.md): parsing and matching, with no I/O and no state. They are a list of maps, kept as they are parsed.
 */
#ifndef WEFTD_RULES_H
#define WEFTD_RULES_H

#include <jansson.h>
#include <weft/access.h>
#include <weft/value.h>

#define RULES_MAX_BYTES 65536
#define ACCESS_NAMESPACE "weft"
#define ACCESS_APPLIED_PATH "access/rules"      /* the text that `weft access apply` has stored */
#define ACCESS_RULES_PATH "access/certificates" /* the text of a rules file with only certificate rules */
#define ACCESS_REMOVED_FOLDER "access/removed/" /* a key for each host */

/* The rules of one host. A request needs a grant from its file, and from the stored rules as far as they apply. */
struct rule_sets {
	struct weft_value *file, *stored; /* each may be NULL */
	bool is_applied;                  /* stored is from ACCESS_APPLIED_PATH, and not from ACCESS_RULES_PATH */
};

/* file names the text in errors. Gives, for weft_value_free. -WEFT_EINVAL. */
int rules_parse(const char *file, const char *text, size_t len_bytes, struct weft_value **out);
/* Both ignore the request's own member and uid. If no rule has certificates, every certificate is allowed. */
bool rules_allow_user(const struct weft_value *rules, uint32_t uid, const struct weft_access_request *request);
bool rules_allow_certificate(const struct weft_value *rules, const char *name,
			     const struct weft_access_request *request);
bool rules_have_certificates(const struct weft_value *rules);
/* Whether both have the same rules for certificates, in any order. Their users may differ. */
bool rules_equal_certificates(const struct weft_value *a, const struct weft_value *b);
/* A rules file with only the rules that have certificates. Gives, for free. -WEFT_ENOMEM. */
int rules_format_certificates(const struct weft_value *rules, char **out);
/* The number, from 1, of the first rule that grants it to the certificate or, if that is NULL, to uid. 0: none does. */
size_t rules_find(const struct weft_value *rules, const char *certificate, uint32_t uid,
		  const struct weft_access_request *request);
/* Whether applied rules limit the users of a host. If they name none, they leave that to its file. */
bool rules_bind_users(bool has_file, const struct weft_value *applied);
/* The stored rules if they limit users, or hosts; else NULL. */
const struct weft_value *rule_sets_for_users(const struct rule_sets *sets);
const struct weft_value *rule_sets_for_hosts(const struct rule_sets *sets);
/* Gives an array of {"subject": "user" or "host", "rules": "cluster" or "file", "allowed", "rule"}. All must allow it. */
json_t *rules_explain(const struct rule_sets *sets, const char *host, bool is_operator,
		      const struct weft_access_request *request);
/* Sets resource and name from "topic:orders", which it keeps. */
bool rules_parse_request(const char *text, struct weft_access_request *request);
/* Identifies a text of rules. Never 0, and it fits a JSON integer. */
uint64_t rules_hash(const char *text);
/* What a grant begins with: "config:". */
const char *rules_resource_prefix(enum weft_resource resource);

#endif
