/* SPDX-License-Identifier: Apache-2.0 */
#include "runner/reserve_policy.h"

#include "runner/ca_guard.h"

#include <string.h>
#include <weft/members.h>
#include <weft/service.h>
#include <weft_internal/replay_topics.h>

#define WORK_NAMESPACES "work."

static bool has_prefix(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Other registrations get only half of the reserve, so that they cannot keep workers and supervisors from starting. */
static bool is_essential(const Pb__RegistryCommand *command)
{
	return command->what != PB__REGISTRY_COMMAND__WHAT__REGISTER || has_prefix(command->name, WORK_NAMESPACES) ||
	       has_prefix(command->name, WEFT_SERVICE_NAMESPACE "/");
}

bool weft__reserve_is_entitled(const Pb__Command *command, bool is_half_free)
{
	const Pb__Transaction *txn = command->transaction;

	if (command->what_case != PB__COMMAND__WHAT_TRANSACTION)
		return command->what_case == PB__COMMAND__WHAT_REGISTRY &&
		       (is_half_free || is_essential(command->registry));
	if (strcmp(txn->ns, WEFT_TOPOLOGY_NAMESPACE) == 0 || strcmp(txn->ns, WEFT_SERVICE_NAMESPACE) == 0 ||
	    strcmp(txn->ns, RECORDINGS_NAMESPACE) == 0 || strcmp(txn->ns, ENROLLMENT_NAMESPACE) == 0)
		return true;
	if (!has_prefix(txn->ns, WORK_NAMESPACES))
		return false;
	/* A claim has a lease, and a result or a requeue deletes a key. A submission does neither. */
	for (size_t i = 0; i < txn->n_operations; i++)
		if (txn->operations[i]->lease || txn->operations[i]->what == PB__OPERATION__WHAT__DELETE)
			return true;
	return false;
}
