/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Options that mean the same in every command that has them: --follow, --duration, --since, --local and --all-hosts.
 */
#include "common/cluster.h"

#include <assert.h>
#include <string.h>
#include <time.h>
#include <weft/parse.h>

#define SECOND_NS 1000000000
#define OPTIONS_MAX 48

enum { KEY_DURATION = 0x4000, KEY_SINCE, KEY_LOCAL, KEY_ALL_HOSTS };

static const struct argp_option shared[] = {
	{"follow", 'f', NULL, OPTION_EXACT, "print changes as they happen", 0},
	{"duration", KEY_DURATION, "TIME", OPTION_EXACT, "stop following after this long", 0},
	{"since", KEY_SINCE, "WHEN", OPTION_EXACT, SINCE_HELP, 0},
	{"local", KEY_LOCAL, NULL, OPTION_EXACT, "this host only", 0},
	{"all-hosts", KEY_ALL_HOSTS, NULL, OPTION_EXACT, "the whole cluster (the default)", 0},
};

/* What each command gets besides its own options, by their initials, and the verb that --follow runs in its place. */
static const struct common_use {
	const char *command, *initials, *follow_verb;
} uses[] = {
	{"cache get", "a", NULL},       {"cache run", "a", NULL},
	{"cache name", "f", "watch"},   {"cache watch", "fd", NULL},
	{"config ls", "f", "watch"},    {"config history", "fds", NULL},
	{"config watch", "fd", NULL},   {"events query", "fla", "tail"},
	{"events tail", "fdla", NULL},  {"registry ls", "f", "watch"},
	{"registry watch", "fd", NULL}, {"state get", "f", "watch"},
	{"state watch", "fd", NULL},    {"service logs", "dsla", NULL},
	{"errors", "la", NULL},         {"trace", "sla", NULL},
	{"members", "fd", NULL},        {"ping", "d", NULL},
	{"stats", "l", NULL},           {"sub", "fd", NULL},
	{"top", "fda", NULL},
};

struct common_options common_options;
static struct argp_option merged[OPTIONS_MAX];
static argp_parser_t command_parser;

static const struct common_use *find_use(const char *command)
{
	for (size_t i = 0; i < sizeof uses / sizeof *uses; i++)
		if (strcmp(command + strlen("weft "), uses[i].command) == 0)
			return &uses[i];
	return NULL;
}

const char *follow_verb(const char *command, char **argv)
{
	const struct common_use *use = find_use(command);

	for (; use && *argv && strcmp(*argv, "--") != 0; argv++)
		if (strcmp(*argv, "--follow") == 0 || strcmp(*argv, "-f") == 0)
			return use->follow_verb;
	return NULL;
}

uint64_t parse_number(const char *what, const char *text, uint64_t min, uint64_t max)
{
	uint64_t value;

	if (weft_parse_number(text, min, max, &value) < 0)
		usage_error("%s: %s", what, weft_last_error());
	return value;
}

uint64_t parse_bytes(const char *what, const char *text, uint64_t min, uint64_t max)
{
	uint64_t value;

	if (weft_parse_size(text, min, max, &value) < 0)
		usage_error("%s: %s", what, weft_last_error());
	return value;
}

uint64_t parse_duration_in(const char *what, const char *text, uint64_t min_ns, uint64_t max_ns)
{
	uint64_t value;

	if (weft_parse_duration(text, SECOND_NS, min_ns, max_ns, &value) < 0)
		usage_error("%s: %s", what, weft_last_error());
	return value;
}

uint64_t parse_time(const char *what, const char *text)
{
	uint64_t ago_ns, fraction_ns = 0, now_ns = wall_now_ns();
	struct tm day = {0}, zone = {0};
	const char *rest = strptime(text, "%FT%T", &day);
	int day_of_month = day.tm_mday;
	time_t time_s = timegm(&day);

	if (rest && *rest == '.')
		for (uint64_t unit_ns = SECOND_NS / 10; *++rest >= '0' && *rest <= '9'; unit_ns /= 10)
			fraction_ns += (uint64_t)(*rest - '0') * unit_ns;
	rest = rest ? strptime(rest, "%z", &zone) : NULL;
	if (rest && !*rest && time_s >= zone.tm_gmtoff && day.tm_year < 300 && day.tm_mday == day_of_month)
		return (uint64_t)(time_s - zone.tm_gmtoff) * SECOND_NS + fraction_ns ?: 1;
	/* Ten digits are more likely a Unix time than seconds ago. */
	if (weft_parse_duration(text, strspn(text, "0123456789") < 10 ? SECOND_NS : 0, 0, INT64_MAX, &ago_ns) < 0)
		usage_error("%s: '%s' is neither a duration such as 10m nor a time such as 2030-01-31T12:00:00Z", what,
			    text);
	return now_ns > ago_ns ? now_ns - ago_ns : 1;
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	const struct argp_option *option = merged;
	const char *name;
	error_t rc;

	while (option->name && (!key || option->key != key)) /* by name, since the command may have its own key */
		option++;
	name = option->name ?: "";
	if (strcmp(name, "follow") == 0 || strcmp(name, "watch") == 0) {
		common_options.is_following = true;
		return 0;
	}
	common_options.is_local |= strcmp(name, "local") == 0;
	common_options.is_all_hosts |= strcmp(name, "all-hosts") == 0;
	if (common_options.is_local && common_options.is_all_hosts)
		usage_error("give --local or --all-hosts, not both");
	if (key == KEY_DURATION)
		common_options.duration_ns = parse_duration("--duration", arg);
	if (key == KEY_SINCE)
		common_options.since_ns = parse_time("--since", arg);
	rc = key >= KEY_DURATION && key <= KEY_ALL_HOSTS ? 0 : command_parser(key, arg, state);
	if (rc == ARGP_ERR_UNKNOWN && key == ARGP_KEY_ARGS)
		usage_error("unexpected argument '%.40s'", state->argv[state->next]);
	return rc;
}

void common_options_add(struct argp *argp, const char *command)
{
	const struct common_use *use = find_use(command);
	size_t count = 0;

	for (size_t i = 0; use && i < sizeof shared / sizeof *shared; i++)
		if (strchr(use->initials, shared[i].name[0]))
			merged[count++] = shared[i];
	for (const struct argp_option *own = argp->options; own && own->name; own++) {
		assert(count + 1 < OPTIONS_MAX);
		merged[count++] = *own;
	}
	command_parser = argp->parser;
	argp->options = merged;
	argp->parser = parse;
}

uint64_t duration_deadline(void)
{
	return common_options.duration_ns ? weft_clock_now(weft_clock_real()) + common_options.duration_ns : WEFT_NEVER;
}
