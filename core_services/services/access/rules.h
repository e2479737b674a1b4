/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access rules (docs/operate/access.md): parsing and matching, with no I/O and no state. They are a list of maps, kept as they are parsed.
 */
#ifndef WEFTD_RULES_H
#define WEFTD_RULES_H

#include <weft/access.h>
#include <weft/value.h>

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
/* What a grant begins with: "config:". */
const char *rules_resource_prefix(enum weft_resource resource);

#endif
