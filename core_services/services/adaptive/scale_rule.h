/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a scaling rule from the configuration (docs/observe/adaptive.md).
 */
#ifndef WEFTD_SCALE_RULE_H
#define WEFTD_SCALE_RULE_H

#include <weft/value.h>
#include <weft_internal/adaptive/scale.h>

struct scale_config {
	struct scale_rule rule;
	char service[64];
	const char *process;
	struct weft_value labels; /* a map of strings, or none */
	unsigned int per_host;    /* 0: hosts are not announced */
};

/* *out points into name and value. -WEFT_EINVAL says what is wrong. */
int scale_config_parse(const char *name, const struct weft_value *value, struct scale_config *out);

#endif
