/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the subcommands of `weft` share.
 */
#ifndef COMMAND_H
#define COMMAND_H

#include <argp.h>
#include <stdbool.h>
#include <weft/node.h>

/* Bad usage: one line on standard error, and this status. */
#define STATUS_USAGE 2

struct command {
	const char *name, *help;
	int (*run)(int argc, char **argv); /* argv[0] is "weft NAME"; gives the exit status. NULL: a heading */
};

int command_info(int argc, char **argv);
int command_status(int argc, char **argv);
int command_stats(int argc, char **argv);
int command_doctor(int argc, char **argv);
int command_selftest(int argc, char **argv);
int command_nic(int argc, char **argv);
int command_send(int argc, char **argv);
int command_recv(int argc, char **argv);
int command_pub(int argc, char **argv);
int command_sub(int argc, char **argv);
int command_topics(int argc, char **argv);
int command_topics_record(int argc, char **argv);
int command_topics_recordings(int argc, char **argv);
int command_topics_groups(int argc, char **argv);
int command_registry(int argc, char **argv);
int command_lock(int argc, char **argv);
int command_elect(int argc, char **argv);
int command_barrier(int argc, char **argv);
int command_service(int argc, char **argv);
int command_config(int argc, char **argv);
int command_share(int argc, char **argv);
int command_up(int argc, char **argv);
int command_run(int argc, char **argv);
int command_perf(int argc, char **argv);
int command_top(int argc, char **argv);
int command_advise(int argc, char **argv);
int command_members(int argc, char **argv);
int command_overlay(int argc, char **argv);
int command_trace(int argc, char **argv);
int command_errors(int argc, char **argv);
int command_analyze(int argc, char **argv);
int command_ping(int argc, char **argv);
int command_cache(int argc, char **argv);
int command_work(int argc, char **argv);
int command_events(int argc, char **argv);
int command_state(int argc, char **argv);
int command_raft(int argc, char **argv);
int command_backup(int argc, char **argv);
int command_restore(int argc, char **argv);
int command_sim(int argc, char **argv);
int command_access(int argc, char **argv);
int command_pki(int argc, char **argv);
int command_init(int argc, char **argv);
int command_join(int argc, char **argv);
int command_leave(int argc, char **argv);
int command_repair(int argc, char **argv);
int command_upgrade(int argc, char **argv);
int command_token(int argc, char **argv);
int command_mpi_env(int argc, char **argv);

/* For a command that has commands of its own: runs the one that argv[1] names, as "weft NAME VERB", or lists them. */
int run_subcommand(const struct command *table, size_t count, int argc, char **argv);
/* argp_parse, but what is wrong is one line (and STATUS_USAGE). */
void parse_arguments(const struct argp *argp, int argc, char **argv, void *input);
/* Prints one line "weft COMMAND: ..." ("weft: ..." before there is a command) and exits with STATUS_USAGE. */
void usage_error(const char *format, ...) __attribute__((noreturn, format(printf, 1, 2)));
/* Prints the last error, in the same form. Gives exit status 1. */
int command_fail(void);
/* The same for a new message, with the arguments of printf. */
#define command_error(...) (weft_set_error(WEFT_EIO, __VA_ARGS__), command_fail())
/* What was printed may still be on its way to a full disk: a command's exit status, or 1, having said why. */
int flush_output(int status);

/* An option that cannot be abbreviated, so that adding it makes no abbreviation in a script ambiguous. */
#define OPTION_EXACT 0x1000
#define SINCE_HELP "only from this time on: 10m (ago), or 2030-01-31T12:00:00Z"

/* Set by parse_arguments; 0 where not given. The end of duration_ns interrupts a command that uses stream_catch_signals. */
extern struct common_options {
	uint64_t duration_ns, since_ns;
	bool is_following, is_local, is_all_hosts;
} common_options;

/* In both, command is "weft NAME [VERB]". */
void common_options_add(struct argp *argp, const char *command);
/* The verb to run instead because argv has --follow, or NULL. */
const char *follow_verb(const char *command, char **argv);
/* When a --duration that begins now ends, or WEFT_NEVER. */
uint64_t duration_deadline(void);

/* Values of options, as in weft/parse.h. A bad one is a usage error that names `what`. A duration without a unit is in seconds. */
uint64_t parse_number(const char *what, const char *text, uint64_t min, uint64_t max);
uint64_t parse_bytes(const char *what, const char *text, uint64_t min, uint64_t max);
uint64_t parse_duration_in(const char *what, const char *text, uint64_t min_ns, uint64_t max_ns);
#define parse_unsigned(what, text) parse_number(what, text, 0, UINT64_MAX)
/* Up to thirty years, so that a deadline cannot overflow. */
#define parse_duration(what, text) parse_duration_in(what, text, 1, UINT64_C(1000000000000000000))
/* A duration ago or an RFC 3339 time, in nanoseconds since 1970. */
uint64_t parse_time(const char *what, const char *text);

struct weft_yaml;
/* "-" is standard input. Gives out->text, to be freed. */
int read_whole_file(const char *file, size_t max_bytes, struct weft_yaml *out);
/* Gives the cursor, to be freed also after an error. It stays NULL if there is no file yet.
 * default_start ends the advice for an empty file, as in "from now". */
int cursor_file_load(const char *path, const char *default_start, char **cursor);
/* Takes the cursor. */
int cursor_file_save(const char *path, char *cursor);

/* From now on the log goes to standard error: as much as WEFT_LOG says, else errors and fall-backs. Keeps speaker. */
void start_log(const char *speaker);
/* The addresses of peers that a node which has just opened does without. */
void warn_of_unused_addresses(const struct weft_node *node);

#endif
