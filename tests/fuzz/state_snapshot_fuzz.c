/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any snapshot. One that is taken must give a state that can be saved and loaded again, and taken apart by commands.
 */
#include "commands.h"
#include "fuzz.h"

#include <stdlib.h>
#include <weft/assert.h>

static void take_apart(struct subject *s)
{
	const struct session *session;
	const struct lease *lease;

	while ((session = weft__session_next(s->state, s->session))) {
		s->session = session->id;
		WEFT_ASSERT(!apply(s, CLOSE(.session = session->id, .attachment = session->attachment)));
	}
	while ((lease = weft__lease_first(s->state)))
		WEFT_ASSERT(!apply(s, COMMAND(REVOKE, .revoke = lease->id)));
	WEFT_ASSERT(!apply(s, OPEN(.nonce = 1)));
	s->session = s->result->id;
	submit(s, CHANGE(DELETE_PREFIX(""), PUT("a", "1")));
	WEFT_ASSERT(!apply(s, COMMAND(COMPACT, .compact = weft__state_revision(s->state))));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct subject s = {0};
	struct image image;

	if (image_load((struct image){(uint8_t *)data, len_bytes}, 61, &s.state))
		return 0;
	image = image_of(s.state);
	WEFT_ASSERT(!image_load(image, 4096, &s.twin) && image_shows(image, s.twin));
	free(image.data);
	take_apart(&s);
	subject_close(&s);
	return 0;
}
