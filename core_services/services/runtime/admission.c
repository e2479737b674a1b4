/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A mirror that restarts while there is no leader cannot be admitted again, and nobody answers it. A duplicate may hear nothing
 * either, so only a mirror that was admitted at this address takes silence for an outage.
 */
#include "runtime/admission.h"

#include <weft/node.h>

void admission_init(struct admission *admission, struct weft_member *member, const char *data_dir, uint64_t outage_ns)
{
	*admission = (struct admission){.member = member, .data_dir = data_dir, .address = weft_member_address(member)};
	admission->is_saved = roster_was_admitted(data_dir, admission->address);
	admission->outage_ns = weft_member_group(member) && admission->is_saved ? outage_ns : WEFT_NEVER;
}

static void save(struct admission *admission, bool is_admitted)
{
	if (is_admitted != admission->is_saved)
		roster_save_admission(admission->data_dir, is_admitted ? admission->address : NULL);
	admission->is_saved = is_admitted;
}

bool admission_check(struct admission *admission, bool has_joined, uint64_t now_ns)
{
	struct weft_member *member = admission->member;
	enum weft_member_admission state = weft_member_admission(member);

	admission->refusal = roster_refuses(member, weft_node_name(weft_member_node(member))) ? ROSTER_NAME_IS_TAKEN
											      : NULL;
	if (state == WEFT_ADMISSION_REFUSED || admission->refusal) {
		admission->outage_ns = WEFT_NEVER;
		save(admission, false);
		return false;
	}
	/* Only when it serves has a mirror read whom the roster gives its name to. */
	if (state == WEFT_ADMITTED_AS_MIRROR && weft_member_phase(member) == WEFT_MEMBER_SERVING) {
		save(admission, true);
		return true;
	}
	return has_joined || state == WEFT_ADMITTED_TO_RAFT || now_ns >= admission->outage_ns;
}
