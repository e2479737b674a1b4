/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft access check`. The host in question answers, because only it knows its rules file.
 */
#include "access/access_command.h"
#include "common/hosts.h"

#include <ctype.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define QUERY_NS UINT64_C(2000000000)

enum { OPTION_HOST = 0x100 };

struct access_question {
	struct cluster cluster;
	const char *file, *host, *user, *action, *grant;
	char own_host[WEFT_NAME_MAX + 1];
	struct weft_access_request request;
};

static uint32_t parse_user(const char *text)
{
	const struct passwd *user;

	if (isdigit((unsigned char)*text))
		return (uint32_t)parse_number("--user", text, 0, UINT32_MAX - 1);
	user = getpwnam(text);
	if (!user)
		usage_error("--user: this host has no user '%.40s'", text);
	return user->pw_uid;
}

static void finish_arguments(struct access_question *question)
{
	if (!question->grant || (strcmp(question->action, "read") != 0 && strcmp(question->action, "write") != 0))
		usage_error("say read or write, and what, as in: write topic:orders");
	if (!rules_parse_request(question->grant, &question->request))
		usage_error("'%.40s' must be config:, registry:, topic:, cache:, event: or state:, and then a name",
			    question->grant);
	question->request.is_write = *question->action == 'w';
	question->request.uid = question->user ? parse_user(question->user) : question->host ? 0 : geteuid();
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct access_question *question = state->input;

	if (key == 'u')
		question->user = arg;
	else if (key == OPTION_HOST)
		question->host = arg;
	else if (key == 'f')
		question->file = arg;
	else if (key == ARGP_KEY_ARG && !question->grant)
		*(question->action ? &question->grant : &question->action) = arg;
	else if (key == ARGP_KEY_END)
		finish_arguments(question);
	else
		return cluster_option(&question->cluster, key, arg);
	return 0;
}

/* Gives the checks of rules_explain, or NULL. */
static json_t *ask_host(const struct access_question *question)
{
	json_t *request = json_pack("{s{ss sI ss sb}}", "check", "host", question->host, "uid",
				    (json_int_t)question->request.uid, "grant", question->grant, "write",
				    question->request.is_write);
	const char *own = weft_control_member(question->cluster.control);
	json_t *missing = own && strcmp(question->host, own) == 0 ? NULL : json_object();
	json_t *answers = hosts_ask(&question->cluster, request, missing, QUERY_NS);
	json_t *checks = json_incref(json_object_get(json_object_get(answers, question->host), "checks"));

	json_decref(answers);
	json_decref(missing);
	return checks;
}

static int evaluate(const struct access_question *question, json_t **checks)
{
	struct rule_sets sets = {.is_applied = true};
	struct weft_config_entry *entry = NULL;
	struct weft_yaml text = {0};
	int rc = question->file ? access_read_file(question->file, &text, &sets.stored)
				: access_fetch(&question->cluster, &sets, &entry);

	if (rc == 0)
		*checks = rules_explain(&sets, question->host, !question->request.uid, &question->request);
	if (rc == 0 && !question->file)
		command_error("%s does not answer, so this is by the stored rules alone", question->host);
	weft_value_free(&sets.stored);
	free((char *)text.text);
	free(entry);
	return rc;
}

static void print_check(const struct access_question *question, const json_t *check)
{
	const char *source = text_field(check, "rules");

	if (strcmp(text_field(check, "subject"), "user") == 0)
		printf("  user %u: ", question->request.uid);
	else
		printf("  host %s: ", question->host);
	if (flag_field(check, "allowed"))
		printf("granted by rule %lld of ", (long long)integer_field(check, "rule"));
	else
		printf("granted by no rule of ");
	if (strcmp(source, "file") == 0)
		printf("the rules file of %s\n", question->host);
	else
		puts(question->file ?: "the cluster");
}

/* Takes checks, and returns whether all allow it. */
static bool print_verdict(const struct access_question *question, json_t *checks)
{
	bool is_allowed = true;
	json_t *check;
	size_t i;

	json_array_foreach(checks, i, check)
		is_allowed &= flag_field(check, "allowed");
	if (question->cluster.json) {
		print_json_line(json_pack("{sb ss sI so}", "allowed", is_allowed, "host", question->host, "user",
					  (json_int_t)question->request.uid, "checks", checks));
		return is_allowed;
	}
	printf("%s: user %u on %s %s %s %s\n", is_allowed ? "allowed" : "denied", question->request.uid, question->host,
	       is_allowed ? "may" : "may not", question->action, question->grant);
	json_array_foreach(checks, i, check)
		print_check(question, check);
	if (!json_array_size(checks))
		puts("  this needs no rule");
	json_decref(checks);
	return is_allowed;
}

int command_access_check(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"user", 'u', "USER", 0, "a user's name or number (default: you, or root with --host)", 0},
		{"host", OPTION_HOST, "NAME", 0, "a member's name (default: this host)", 0},
		{"file", 'f', "FILE", 0, "use the rules in FILE alone, to try them before they are applied", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "read|write KIND:NAME",
		.doc = "Says whether a user on a host may read or write something, and by which rule.\v"
		       "Exit status: 0 allowed; 1 denied, or an error; 5 the cluster is unavailable; 2 usage error."};
	struct access_question question = {0};
	json_t *checks = NULL;
	int status;

	parse_arguments(&argp, argc, argv, &question);
	status = question.file && question.host ? 0 : cluster_connect(&question.cluster);
	if (!status) {
		question.host = question.host ?: hosts_own_name(&question.cluster, question.own_host);
		checks = question.file ? NULL : ask_host(&question);
		status = checks ? 0 : cluster_status(evaluate(&question, &checks));
	}
	status = status ?: !print_verdict(&question, checks);
	cluster_disconnect(&question.cluster);
	return status;
}
