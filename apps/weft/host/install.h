/* SPDX-License-Identifier: Apache-2.0 */
/* The files and the weftd of a host that `weft init` or `weft join` sets up. Functions return 0 or a negative code. */
#ifndef HOST_INSTALL_H
#define HOST_INSTALL_H

#include "common/cluster.h"
#include "enrollment/client.h"
#include "enrollment/files.h"
#include "host/data_files.h"
#include "host/polling_cores.h"

enum { OPTION_DIR = 0x2000, OPTION_NAME, OPTION_NIC, OPTION_ADDRESS, OPTION_PORT, OPTION_TTL, OPTION_DEDICATE };

/* clang-format off */
#define INSTALL_OPTIONS \
	{"dir", OPTION_DIR, "DIR", 0, "keep the host's files in DIR, and use neither root nor systemd", 1}, \
	{"timeout", OPTION_TIMEOUT, "TIME", 0, "how long to keep trying to reach the cluster (default: 10s)", 1}, \
	{"json", OPTION_JSON, NULL, 0, "print JSON", 1}
#define MEMBER_OPTIONS \
	{"name", OPTION_NAME, "NAME", 0, "the member's name (default: the host name)", 0}, \
	{"nic", OPTION_NIC, "NIC", 0, "the NIC to use (default: one that is set up for kernel bypass, if any)", 0}, \
	{"address", OPTION_ADDRESS, "IP", 0, "the member's address (default: the NIC's)", 0}, \
	{"dedicate-cores", OPTION_DEDICATE, "N", OPTION_ARG_OPTIONAL, "let N workers spin on cores of their own (default: by the NIC's speed)", 0}, \
	{"port", OPTION_PORT, "N", 0, "its UDP and TCP port (default: 7000)", 0}
/* clang-format on */
#define INSTALL_EXIT_STATUS \
	"\vExit status: 0 success; 2 usage error; 3 not found; 4 conflict, such as a taken name; 5 the cluster cannot be reached; 1 other."
#define TOKEN_TTL_DEFAULT_S WEFT__DAY_S

/* Begins as zeros. */
struct install {
	/* From the options. */
	const char *dir, *nic, *address;
	char name[WEFT_NAME_MAX + 2];
	uint16_t port;
	uint64_t timeout_ns;
	int64_t ttl_s;
	struct polling_cores cores;
	bool json;
	bool ignores_bad_settings;
	bool is_returning;  /* it joins with the data that it had as a member */
	bool awaits_leader; /* a diagnosis takes the whole timeout to conclude that there is none */

	/* From install_open. */
	char settings[PATH_MAX / 2];
	char home[PATH_MAX / 2];                                    /* by default, it contains the next two */
	char data_dir[PATH_MAX / 2 + 8], tls_dir[PATH_MAX / 2 + 8]; /* as the settings say; data_dir may be "" */
	char cluster[WEFT_NAME_MAX + 1], runtime_dir[PATH_MAX / 2], cache_dir[PATH_MAX / 2];
	union ip_address enrollment; /* family 0: not set */
	bool has_settings;
	uid_t uid; /* weftd's user and group */
	gid_t gid;
	char configured_name[WEFT_NAME_MAX + 1]; /* for messages, if the certificate cannot be read */
	bool is_member;                          /* it has been set up, and `name` is the member's */
	unsigned int new_dirs;                   /* how many directories install_begin has created above tls_dir */
};

/* For the default of a command's parser. */
error_t install_option(struct install *install, int key, const char *arg);
/* Finds the files. From then on the process uses them as weftd's user, who could otherwise lead root astray with links. */
int install_open(struct install *install);
/* Switches between weftd's user and the caller. They differ only if that is root. */
int install_act_as_owner(const struct install *install, bool is_owner);
/* For a command that needs a member. */
int install_open_member(struct install *install, struct enrollment_client *client);
/* For a member: refuses a port or a cluster, which may be NULL, that differs from its settings. */
int install_check_same(const struct install *install, const char *cluster);

/* Checks that no other setup is in the way, and completes the name. */
int install_check_unused(struct install *install, bool may_have_data);
/* Creates an empty TLS directory, with only the list of servers. It replaces what an interrupted command has left. */
int install_begin(struct install *install, const struct servers *servers);
/* Writes the settings, with these further lines, and then the certificate, which completes the setup. */
int install_commit(const struct install *install, const char *lines, const char *certificate);
/* Removes what install_begin and install_commit have written. Keeps the last error. */
void install_undo(const struct install *install);
/* Replaces the address `enrollment` in the settings, and keeps the previous file beside them. */
int install_set_address(const struct install *install, const union ip_address *address);
/* Undoes install_set_address. */
int install_restore_settings(const struct install *install);
int install_save_servers(const struct install *install, const struct servers *servers);
/* Removes the settings, all that is in `home`, and weftd's own files in directories elsewhere. */
int install_remove(const struct install *install);

/* With --dir, it does nothing. */
int install_start(const struct install *install);
/* Also waits until the cluster lists this host. */
int install_start_member(const struct install *install);
/* The process id of this host's weftd; 0 if none runs, and -1 if it runs in another PID namespace. */
pid_t install_find_weftd(const struct install *install);
/* Waits until weftd has handed over and exited. */
int install_stop(const struct install *install);
int install_disable(const struct install *install);
/* Of the systemd unit. With --dir, both are false. */
struct unit_state {
	bool is_enabled, is_active;
};
struct unit_state install_unit_state(const struct install *install);
/* If rc is an error, starts or disables the unit again as it was. Returns rc, and keeps its message. */
int install_restore_unit(const struct install *install, struct unit_state before, int rc);
/* Runs `weftd --preflight`, which prints why it cannot start. weftd must be stopped. */
int install_preflight(const struct install *install);
/* Runs the weftd of this installation or build, or else of $PATH. If it returns, it has printed why, after the command's name. */
void install_exec_weftd(const char *command, char **argv);
#define START_COMMAND_BYTES (2 * PATH_MAX + 32)
void install_start_command(const struct install *install, char out[START_COMMAND_BYTES]);
/* Prints what the command has done, and with --dir how to start weftd. token may be NULL; only JSON shows it unless shows_token. */
void install_report(const struct install *install, const char *summary, const struct token *token, bool shows_token);

#endif
