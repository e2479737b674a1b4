/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config show`: the settings that weftd would have if it were started here and now, as a file that it could read.
 */
#include "config/config.h"
#include "settings.h"

#include <stdlib.h>

#define ORIGIN_COLUMN 40

struct show {
	const char *file;
	bool origin, json;
};

static const struct argp_option options[] = {
	{"config", 'c', "FILE", 0, "weftd's settings file", 0},
	{"origin", 'o', NULL, 0, "show the source of each setting: default, file and line, or environment", 0},
	{"json", OPTION_JSON, NULL, 0, "print JSON", 0},
	{0},
};

static error_t on_option(int key, char *arg, struct argp_state *state)
{
	struct show *show = state->input;

	if (key == 'c')
		show->file = arg;
	else if (key == 'o')
		show->origin = true;
	else if (key == OPTION_JSON)
		show->json = true;
	else if (key == ARGP_KEY_ARG)
		usage_error("'%.40s' is one word too many; a path of the cluster is shown by `weft config get`", arg);
	else
		return ARGP_ERR_UNKNOWN;
	return 0;
}

static int print_setting(const struct setting_info *info, const struct setting *setting, bool origin)
{
	char *text = NULL;
	int width;

	if (setting->text) {
		struct weft_value value = info->kind == KIND_NUMBER ? weft_value_integer((int64_t)setting->number)
								    : weft_value_string(setting->text);
		int rc = weft_value_to_yaml(&value, WEFT_YAML_LINE, &text);

		if (rc < 0)
			return rc;
	}
	width = text ? printf("%s: %s", info->key, text) : printf("# %s is not set", info->key);
	if (origin)
		printf("%*s # %s", width < ORIGIN_COLUMN ? ORIGIN_COLUMN - width : 0, "", setting->origin);
	putchar('\n');
	free(text);
	return 0;
}

static json_t *settings_json(const struct settings *settings)
{
	json_t *json = json_object();

	for (enum setting_id id = 0; id < SETTING_COUNT; id++)
		json_object_set_new(json, setting_table[id].key,
				    json_pack("{ss? ss}", "value", settings->of[id].text, "origin",
					      settings->of[id].origin));
	return json;
}

int config_show(int argc, char **argv)
{
	static const struct argp argp = {
		.options = options,
		.parser = on_option,
		.doc = "Shows the settings that weftd would use in this environment. Needs no running cluster.",
	};
	struct settings *settings;
	struct show show = {0};
	int rc = 0;

	parse_arguments(&argp, argc, argv, &show);
	if (settings_read(show.file, NULL, &settings) < 0)
		return command_fail();
	if (show.json)
		print_json_line(settings_json(settings));
	for (enum setting_id id = 0; !show.json && rc == 0 && id < SETTING_COUNT; id++)
		rc = print_setting(&setting_table[id], &settings->of[id], show.origin);
	settings_free(&settings);
	return rc < 0 ? command_fail() : 0;
}
