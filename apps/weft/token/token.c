/* SPDX-License-Identifier: Apache-2.0 */
/* `weft token`: creates, lists and revokes the tokens with which hosts join. */
#include "host/install.h"

struct token_command {
	struct install install;
	const char *id;
	bool takes_id;
};

static const struct argp_option options[] = {
	{"ttl", OPTION_TTL, "TIME", 0, "how long the token is valid (default: 24h)", 0},
	INSTALL_OPTIONS,
	{0},
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct token_command *command = state->input;

	if (key == ARGP_KEY_END && command->takes_id && !command->id)
		usage_error("ID is missing");
	if (key != ARGP_KEY_ARG || !command->takes_id || command->id)
		return install_option(&command->install, key, arg);
	command->id = arg;
	return 0;
}

/* Takes the request. */
static int ask(struct token_command *command, json_t *request, json_t **reply)
{
	struct enrollment_client client;
	int rc = install_open_member(&command->install, &client);

	if (rc == 0)
		return enrollment_call(&client, request, reply);
	json_decref(request);
	return rc;
}

static const char *id_of(const struct token *token, char out[DIGEST_TEXT_BYTES])
{
	token_digest(token->secret, token->expires_s, out);
	out[TOKEN_ID_DIGITS] = '\0';
	return out;
}

static int command_create(int argc, char **argv)
{
	static const struct argp argp = {options, parse,
					 .doc = "Prints a new token for `weft join`." INSTALL_EXIT_STATUS};
	char text[TOKEN_TEXT_BYTES], id[DIGEST_TEXT_BYTES], when[TIME_TEXT_BYTES];
	struct token_command command = {.install.ttl_s = TOKEN_TTL_DEFAULT_S};
	json_t *reply = NULL;
	struct token token;
	int rc;

	parse_arguments(&argp, argc, argv, &command);
	rc = ask(&command, json_pack("{sssI}", "type", "token-create", "ttl", (json_int_t)command.install.ttl_s),
		 &reply);
	rc = rc ?: token_parse(message_text(reply, "token"), &token);
	json_decref(reply);
	if (rc == 0 && command.install.json)
		print_json_line(json_pack("{ssssss}", "token", token_format(&token, text), "id", id_of(&token, id),
					  "expires", format_time(token.expires_s, 0, 0, when)));
	else if (rc == 0)
		puts(token_format(&token, text));
	return cluster_status(rc);
}

static int command_ls(int argc, char **argv)
{
	static const struct argp argp = {options + 1, parse,
					 .doc = "Lists the valid tokens, without their secrets." INSTALL_EXIT_STATUS};
	json_t *reply = NULL, *rows, *expires;
	struct token_command command = {0};
	char when[TIME_TEXT_BYTES];
	const char *id;
	int rc;

	parse_arguments(&argp, argc, argv, &command);
	rc = ask(&command, json_pack("{ss}", "type", "token-list"), &reply);
	if (rc < 0)
		return cluster_status(rc);
	rows = command.install.json ? json_array() : table_new("ID\tEXPIRES");
	json_object_foreach(json_object_get(reply, "tokens"), id, expires) {
		format_time(json_integer_value(expires), 0, 0, when);
		if (command.install.json)
			json_array_append_new(rows, json_pack("{ssss}", "id", id, "expires", when));
		else
			table_row(rows, "%s\t%s", id, when);
	}
	if (command.install.json)
		print_json_line(json_pack("{so}", "tokens", rows));
	else
		table_print(rows, 0);
	json_decref(reply);
	return 0;
}

static int command_revoke(int argc, char **argv)
{
	static const struct argp argp = {
		options + 1, parse, "ID",
		.doc = "Revokes a token, given by its id or in full. Hosts that have joined with it stay." INSTALL_EXIT_STATUS};
	struct token_command command = {.takes_id = true};
	char id[DIGEST_TEXT_BYTES];
	struct token token;
	int rc;

	parse_arguments(&argp, argc, argv, &command);
	if (token_parse(command.id, &token) == 0)
		id_of(&token, id);
	else
		to_ascii(command.id, id, sizeof id);
	rc = ask(&command, json_pack("{ssss}", "type", "token-revoke", "id", id), NULL);
	if (rc == 0 && command.install.json)
		print_json_line(json_pack("{ss}", "id", id));
	else if (rc == 0)
		printf("revoked the token %s\n", id);
	return cluster_status(rc);
}

int command_token(int argc, char **argv)
{
	static const struct command commands[] = {
		{"create", "print a new token", command_create},
		{"ls", "list the valid tokens", command_ls},
		{"revoke", "revoke a token", command_revoke},
	};

	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
