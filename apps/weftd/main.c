/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weftd`: the member of a machine. Reads the command line, and checks, plans or runs.
 */
#include "daemon.h"
#include "watch.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <weft/nearest.h>
#include <weft/version.h>

#define STACK_MIN_KIB 128ul

#define STATUS_USAGE 2 /* also for settings that are wrong: starting again will not help */
#define FIRST_SETTING 256

static const struct option own_options[] = {
	{"config", required_argument, NULL, 'c'}, {"check-config", no_argument, NULL, 't'},
	{"dry-run", no_argument, NULL, 'n'},      {"json", no_argument, NULL, 'j'},
	{"help", no_argument, NULL, 'h'},         {"version", no_argument, NULL, 'V'},
	{"preflight", no_argument, NULL, 'p'},
};
#define OPTION_COUNT (SETTING_COUNT + sizeof own_options / sizeof *own_options)

/* Abbreviations that version 0.1.0 accepts, and that newer options would make ambiguous. */
static const struct option abbreviations[] = {
	{"dr", no_argument, NULL, 'n'},
	{"h", no_argument, NULL, 'h'},
	{"he", no_argument, NULL, 'h'},
	{"m", required_argument, NULL, FIRST_SETTING + SETTING_MEMORY},
	{"pro", required_argument, NULL, FIRST_SETTING + SETTING_PROFILE},
	{"req", required_argument, NULL, FIRST_SETTING + SETTING_REQUIRE},
	{"requ", required_argument, NULL, FIRST_SETTING + SETTING_REQUIRE},
	{"ru", required_argument, NULL, FIRST_SETTING + SETTING_RUNTIME_DIR},
};

struct arguments {
	struct origins origins;
	int action; /* the letter of its option; 0: run */
	bool as_json;
};

static void print_help(void)
{
	puts("Usage: weftd [--config FILE] [OPTION...]\n"
	     "Runs this host's member of a cluster: Raft, configuration and registry on the control\n"
	     "cores, and workers for the overlay and shared networks on others.\n\n"
	     "  -c, --config=FILE    read settings from this YAML file\n"
	     "  -t, --check-config   validate the settings and exit\n"
	     "  -n, --dry-run        print the settings and the core plan, and exit\n"
	     "      --json           with --dry-run, print JSON\n"
	     "      --preflight      open the ports and files except Raft's log, and exit\n"
	     "  -h, --help\n"
	     "  -V, --version\n\n"
	     "Settings: --data-dir overrides $WEFT_DATA_DIR, which overrides data_dir in the file.\n"
	     "SIGHUP reloads those marked *. SIGTERM drains and exits; a second one exits at once.\n");
	for (enum setting_id id = 0; id < SETTING_COUNT; id++) {
		const struct setting_info *info = &setting_table[id];
		char name[SETTING_NAME_BYTES];

		printf("  %s=%s%s\n        %s", setting_option(id, name), info->form, info->reloads ? " *" : "",
		       info->help);
		if (info->initial)
			printf(" (default: %s)", info->initial);
		putchar('\n');
	}
}

static int refuse_option(const struct option *options, char *word)
{
	const char *names[OPTION_COUNT], *near;

	if (strncmp(word, "--", 2) != 0)
		return weft_set_error(WEFT_EINVAL, "unknown option '-%c'; `weftd --help` lists them", optopt);
	word[strcspn(word, "=")] = 0;
	if (optopt)
		return weft_set_error(WEFT_EINVAL, "option '%.40s' takes no value", word);
	for (size_t i = 0; i < OPTION_COUNT; i++)
		names[i] = options[i].name;
	near = weft_nearest(word + 2, names, OPTION_COUNT);
	if (near)
		return weft_set_error(WEFT_EINVAL, "unknown option '%.40s'; the nearest known one is '--%s'", word,
				      near);
	return weft_set_error(WEFT_EINVAL, "unknown option '%.40s'; `weftd --help` lists them", word);
}

static int read_arguments(int argc, char **argv, struct arguments *arguments)
{
	char names[SETTING_COUNT][SETTING_NAME_BYTES];
	struct option options[OPTION_COUNT + sizeof abbreviations / sizeof *abbreviations + 1] = {0};

	for (int id = 0; id < SETTING_COUNT; id++)
		options[id] = (struct option){setting_option(id, names[id]) + 2, required_argument, NULL,
					      FIRST_SETTING + id};
	memcpy(options + SETTING_COUNT, own_options, sizeof own_options);
	memcpy(options + OPTION_COUNT, abbreviations, sizeof abbreviations);
	for (int key, at = 1; (key = getopt_long(argc, argv, "+:c:tnhV", options, NULL)) >= 0; at = optind) {
		if (key == '?')
			return refuse_option(options, argv[at]);
		if (key == ':')
			return weft_set_error(WEFT_EINVAL, "option '%.40s' needs a value", argv[at]);
		if (key >= FIRST_SETTING)
			arguments->origins.options[key - FIRST_SETTING] = optarg;
		else if (key == 'c')
			arguments->origins.file = optarg;
		else if (key == 'j')
			arguments->as_json = true;
		else
			arguments->action = key;
	}
	if (optind < argc)
		return weft_set_error(WEFT_EINVAL, "'%.40s' is not an option; give a file with --config", argv[optind]);
	if (arguments->as_json && arguments->action != 'n')
		return weft_set_error(WEFT_EINVAL, "--json goes with --dry-run");
	return 0;
}

static int refuse(void)
{
	weft_fail("weftd");
	return STATUS_USAGE;
}

/* Before the settings are read, which takes much of it. */
static int check_stack(void)
{
	struct rlimit stack;

	if (getrlimit(RLIMIT_STACK, &stack) == 0 && stack.rlim_cur < STACK_MIN_KIB * 1024)
		return weft_set_error(WEFT_ENOMEM, "a member needs %lu KiB of stack (RLIMIT_STACK): raise ulimit -s",
				      STACK_MIN_KIB);
	return 0;
}

static int act(const struct arguments *arguments)
{
	const struct origins *origins = &arguments->origins;
	struct cores cores = {0};
	struct setup setup;
	int status = 0;

	watch_note_read(origins->file);
	if (setup_init(&setup, origins) < 0)
		return refuse();
	if (arguments->action == 't') /* without cores: the file may be for another machine */
		printf("%s: ok\n", origins->file ? origins->file : "settings");
	else if (settings_export(setup.settings) < 0 || setup_check_credentials(&setup, arguments->action == 'n') < 0 ||
		 cores_init(&cores, &setup, arguments->action == 'n') < 0)
		status = refuse();
	else if (arguments->action == 'n')
		status = dry_run(&setup, &cores, arguments->as_json) < 0 ? weft_fail("weftd") : 0;
	else {
		data_network_check_verbs(&setup);
		status = daemon_run(origins, &setup, &cores, arguments->action == 'p') < 0;
	}
	if (status && !arguments->action && setup.settings->of[SETTING_ENROLLMENT].text)
		fputs("weftd: if this host has lost files or has a new address, run `weft repair`\n", stderr);
	cores_fini(&cores);
	setup_fini(&setup);
	return status;
}

int main(int argc, char **argv)
{
	struct arguments arguments = {0};
	int status = 0;

	/* Else a file of the member might become standard error, and have log lines written into it. */
	for (int fd = 0; fd < 3; fd++)
		if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR) < 0)
			return 1;
	/* These load X11, OpenCL and ICU, which cost megabytes and which weftd has no use for. */
	setenv("HWLOC_PLUGINS_BLACKLIST", "hwloc_gl,hwloc_opencl,hwloc_xml_libxml", 0);
	if (read_arguments(argc, argv, &arguments) < 0)
		return refuse();
	if (arguments.action == 'h')
		print_help();
	else if (arguments.action == 'V')
		printf("weftd %s\n", weft_version());
	else if ((!arguments.action || arguments.action == 'p') && check_stack() < 0)
		status = weft_fail("weftd");
	else
		status = act(&arguments);
	if (fflush(stdout) == 0 && !ferror(stdout))
		return status;
	fprintf(stderr, "weftd: standard output cannot be written: %s\n", strerror(errno));
	return 1;
}
