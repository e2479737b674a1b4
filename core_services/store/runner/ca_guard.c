/* SPDX-License-Identifier: Apache-2.0 */
#include "runner/ca_guard.h"

#include "runner/runner.h"
#include "state/session.h"
#include "state/store.h"
#include "wire/command.pb-c.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

bool weft__ca_guard_has_record(const struct replica *replica, const char *folder, const char *name)
{
	char key[sizeof ENROLLMENT_NAMESPACE + 16 + WEFT_NAME_MAX];

	snprintf(key, sizeof key, "%c" ENROLLMENT_NAMESPACE "/%s%.*s", KEY_CONFIG, folder, WEFT_NAME_MAX, name);
	for (char *at = key; *at; at++)
		*at = (char)tolower((unsigned char)*at);
	return weft__store_get(weft__state_store(replica->state), (struct key){key, strlen(key)},
			       weft__state_revision(replica->state));
}

bool weft__ca_guard_is_on(const struct replica *replica)
{
	return weft__ca_guard_has_record(replica, "", "changed");
}

/* A former voter is listed as a server until it has passed the key on. */
static int check(const struct replica *replica, const char *name)
{
	const struct raft_member *member = weft__roles_named(weft__replica_membership(replica), name);

	if (!weft__ca_guard_is_on(replica) || (member && member->voter) ||
	    weft__ca_guard_has_record(replica, "servers/", name))
		return 0;
	return weft_set_error(WEFT_EACCES, "%s is not a voter: run this on one, such as %s", name, replica->self.name);
}

int weft__ca_guard_check_member(const struct replica *replica, const char *name)
{
	return *name ? check(replica, name) : 0;
}

int weft__ca_guard_check_command(struct replica *replica, const void *data, size_t len_bytes)
{
	const struct raft_member *member;
	const struct session *session;
	const Pb__Command *command;
	struct command_head head;

	/* The search spares nearly all commands the decoding. */
	if (!weft__replica_leads(replica) || len_bytes <= sizeof head ||
	    !memmem(data, len_bytes, ENROLLMENT_NAMESPACE, sizeof ENROLLMENT_NAMESPACE - 1))
		return 0;
	memcpy(&head, data, sizeof head);
	command = pb__command__unpack(weft__scratch_reset(&replica->scratch), len_bytes - sizeof head,
				      (const uint8_t *)data + sizeof head);
	if (!command || command->what_case != PB__COMMAND__WHAT_TRANSACTION || !command->transaction->n_operations ||
	    strcmp(command->transaction->ns, ENROLLMENT_NAMESPACE) != 0)
		return 0;
	member = weft__raft_membership_find(weft__replica_membership(replica), head.member);
	session = command->session ? weft__session_find(replica->state, command->session) : NULL;
	return check(replica, member ? member->name : session ? session->member_name : "");
}
