/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any text as the file of weftd, and what it sets as its options: they are refused with a sentence that begins with the file,
 * or are within their limits. The same text is also tried as access rules.
 */
#include "access/rules.h"
#include "fuzz.h"
#include "setup.h"

#include <string.h>
#include <weft/assert.h>

static void set_up(const struct settings *settings)
{
	struct origins origins = {0};
	struct setup setup;

	for (enum setting_id id = 0; id < SETTING_COUNT; id++) {
		const struct setting_info *info = &setting_table[id];

		WEFT_ASSERT((!settings->of[id].text || settings->of[id].number >= info->min) &&
			    (!info->max || settings->of[id].number <= info->max));
		origins.options[id] = settings->of[id].text;
	}
	if (setup_init(&setup, &origins) == 0)
		setup_fini(&setup);
}

static void try_as_rules(const char *text, size_t len_bytes)
{
	struct weft_access_request read = {.name = "a.b"}, write = {.name = "a.b", .is_write = true};
	struct weft_value *rules;

	if (rules_parse("file", text, len_bytes, &rules) < 0)
		return;
	for (; read.resource <= WEFT_RESOURCE_CACHE; write.resource = ++read.resource)
		WEFT_ASSERT(rules_allow_user(rules, 1, &read) >= rules_allow_user(rules, 1, &write) &&
			    rules_allow_certificate(rules, "h1", &read) >=
				    rules_allow_certificate(rules, "h1", &write));
	weft_value_free(&rules);
}

void fuzz_text(const char *text, size_t len_bytes)
{
	struct settings *settings = NULL;

	WEFT_ASSERT(settings_read(NULL, NULL, &settings) == 0);
	if (settings_take_yaml(settings, "file", text, len_bytes) == 0)
		set_up(settings);
	else
		WEFT_ASSERT(strncmp(weft_last_error(), "file", 4) == 0);
	settings_free(&settings);
	try_as_rules(text, len_bytes);
}
