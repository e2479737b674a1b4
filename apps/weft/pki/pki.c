/* SPDX-License-Identifier: Apache-2.0 */
/* The command line of `weft pki`, and `weft pki key`. */
#include "pki/pki.h"

#include "common/command.h"

#include <errno.h>
#include <openssl/rand.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft_internal/secure_files.h>
#include <weft_internal/secure_memory.h>

#define DEFAULT_CA "weft-ca"
#define DAYS_MAX 36500
#define EXIT_STATUS "\vExit status: 0 success; 2 usage error; 1 other."

enum { OPTION_CA = 256, OPTION_MEMBER, OPTION_DAYS, OPTION_APPLICATION };

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct pki *pki = state->input;

	switch (key) {
	case OPTION_CA:
		pki->ca = arg;
		return 0;
	case 'o':
		pki->out = arg;
		return 0;
	case OPTION_APPLICATION:
		pki->application = arg;
		return 0;
	case OPTION_MEMBER:
		pki->member = true;
		return 0;
	case OPTION_DAYS:
		pki->days = (int)parse_number("--days", arg, 1, DAYS_MAX);
		return 0;
	case ARGP_KEY_ARG:
		if (state->arg_num > 0 || !pki->argument_name)
			usage_error("unexpected argument '%s'", arg);
		pki->argument = arg;
		return 0;
	case ARGP_KEY_END:
		if (pki->argument_name && !pki->argument)
			usage_error("%s is missing", pki->argument_name);
		return 0;
	default:
		return ARGP_ERR_UNKNOWN;
	}
}

static int print_secret(const char *text)
{
	struct stat status;

	/* The shell creates a file that everyone can read. */
	if (fstat(STDOUT_FILENO, &status) == 0 && S_ISREG(status.st_mode) && status.st_size == 0 &&
	    status.st_mode & (S_IRWXG | S_IRWXO) && fchmod(STDOUT_FILENO, status.st_mode & S_IRWXU) < 0)
		return weft_set_error(WEFT_EPERM, "cannot make the output file private: %s", strerror(errno));
	fputs(text, stdout);
	return 0;
}

static int print_application_keys(const char *path)
{
	char *text = NULL, *lines = NULL;
	struct weft__key_file keys;
	int result = weft__file_read(path, &text);

	if (result == 0)
		result = weft__keys_parse(text, path, &keys);
	if (result == 0) {
		lines = weft__keys_for_applications(&keys);
		result = lines ? print_secret(lines) : -WEFT_ENOMEM;
	}
	weft__secret_free(lines);
	weft__secret_free(text);
	return result;
}

static int print_new_key(void)
{
	uint8_t secret[WEFT__SECURE_KEY_BYTES];
	char line[WEFT__KEY_LINE_BYTES];

	if (RAND_priv_bytes(secret, sizeof secret) != 1)
		return weft__openssl_error(WEFT_EIO, "cannot get random bytes");
	weft__key_format(secret, true, line);
	return print_secret(line);
}

static int finish(int result)
{
	return result < 0 ? command_fail() : 0;
}

static const struct argp_option key_options[] = {
	{"application", OPTION_APPLICATION, "FILE", 0, "print the application keys of this key file instead", 0},
	{0},
};

static int command_key(int argc, char **argv)
{
	static const struct argp argp = {key_options, parse, .doc = "Prints a new shared key." EXIT_STATUS};
	struct pki pki = {0};

	parse_arguments(&argp, argc, argv, &pki);
	return finish(pki.application ? print_application_keys(pki.application) : print_new_key());
}

static const struct argp_option init_options[] = {
	{"days", OPTION_DAYS, "N", 0, "how long the CA is valid (default: 3650)", 0},
	{0},
};

static int command_pki_init(int argc, char **argv)
{
	static const struct argp argp = {init_options, parse, "[DIR]",
					 .doc = "Creates a certificate authority in DIR (default: " DEFAULT_CA
						")." EXIT_STATUS};
	struct pki pki = {.argument = DEFAULT_CA, .argument_name = "DIR", .days = 3650};

	parse_arguments(&argp, argc, argv, &pki);
	pki.ca = pki.argument;
	return finish(pki_init(&pki));
}

static const struct argp_option issue_options[] = {
	{"member", OPTION_MEMBER, NULL, 0, "for a member of the cluster (weftd), not an application", 0},
	{"ca", OPTION_CA, "DIR", 0, "the CA's directory (default: " DEFAULT_CA ")", 0},
	{"output", 'o', "DIR", OPTION_EXACT, "the TLS directory to create or renew (default: NAME)", 0},
	{"out", 0, "DIR", OPTION_ALIAS, NULL, 0},
	{"days", OPTION_DAYS, "N", 0, "how long the certificate is valid (default: 365)", 0},
	{0},
};

static int command_issue(int argc, char **argv)
{
	static const struct argp argp = {issue_options, parse, "NAME",
					 .doc = "Writes a key and a certificate for the node NAME." EXIT_STATUS};
	struct pki pki = {.argument_name = "NAME", .ca = DEFAULT_CA, .days = 365};
	size_t len;

	parse_arguments(&argp, argc, argv, &pki);
	len = strspn(pki.argument, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-");
	if (len == 0 || len > WEFT_NAME_MAX || pki.argument[len] || pki.argument[0] == '.')
		usage_error("'%s': a node's name is 1 to %d of [A-Za-z0-9._-], and does not start with a dot",
			    pki.argument, WEFT_NAME_MAX);
	pki.out = pki.out ? pki.out : pki.argument;
	return finish(pki_issue(&pki));
}

static const struct argp_option revoke_options[] = {
	{"ca", OPTION_CA, "DIR", 0, "the CA's directory (default: " DEFAULT_CA ")", 0},
	{0},
};

static int command_revoke(int argc, char **argv)
{
	static const struct argp argp = {
		revoke_options, parse, "CERTIFICATE",
		.doc = "Adds a certificate to the CA's revocation list. CERTIFICATE is a file, or "
		       "a TLS directory." EXIT_STATUS};
	struct pki pki = {.argument_name = "CERTIFICATE", .ca = DEFAULT_CA};

	parse_arguments(&argp, argc, argv, &pki);
	return finish(pki_revoke(&pki));
}

int command_pki(int argc, char **argv)
{
	static const struct command commands[] = {
		{"key", "print a new shared key", command_key},
		{"init", "create a certificate authority", command_pki_init},
		{"issue", "write a key and a certificate for a node", command_issue},
		{"revoke", "add a certificate to the revocation list", command_revoke},
	};

	prctl(PR_SET_DUMPABLE, 0); /* no core dump with a CA's key in it */
	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
