/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where the application of the path fuzzer has large messages go: memory of just their length, freed as soon as it may be,
 * so that AddressSanitizer sees what is written beside it or too late.
 */
#include "path_fuzz.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

#define TARGETS 3u
#define LONGEST_BYTES 3000000u

static struct {
	struct weft__target target;
	struct weft_rx_frame frame;
	unsigned char first[WEFT__OFFER_LEAST_BYTES];
} places[TARGETS];

static void give_back(unsigned int i)
{
	const struct weft__incoming *incoming = places[i].target.incoming;
	uint64_t moved_bytes = weft__direct_withdraw(&places[i].target);

	/* The last grain may have counted as a whole one. */
	WEFT_ASSERT(!incoming || (incoming->received_bytes - moved_bytes < WEFT__GRAIN_BYTES &&
				  memcmp(incoming->buf->data, places[i].first, sizeof places[i].first) == 0));
	free(places[i].target.buffer);
	places[i].target.buffer = NULL;
}

void fuzz_targets_withdraw(void)
{
	for (unsigned int i = 0; i < TARGETS; i++)
		give_back(i);
}

void fuzz_targets_see(const struct weft_rx_frame *frame)
{
	for (unsigned int i = 0; i < TARGETS; i++) {
		if (!weft__direct_finish(&places[i].target, frame))
			continue;
		WEFT_ASSERT(frame->meta == places[i].frame.meta &&
			    frame->loan_len_bytes == places[i].frame.loan_len_bytes);
		WEFT_ASSERT(memcmp(places[i].target.buffer, places[i].first, sizeof places[i].first) == 0);
		give_back(i);
	}
}

bool fuzz_targets_answer(void)
{
	struct weft__target *target = NULL;
	struct weft__offer offer;

	if (!weft__direct_offer(&fuzz.port->base, &offer))
		return false;
	WEFT_ASSERT(offer.first_bytes >= WEFT__OFFER_LEAST_BYTES && offer.first_bytes < offer.frame.loan_len_bytes);
	if (offer.frame.loan_len_bytes <= LONGEST_BYTES) {
		unsigned int i = (offer.frame.meta + offer.frame.loan_len_bytes) % TARGETS;

		give_back(i);
		places[i].frame = offer.frame;
		memcpy(places[i].first, offer.frame.loan_data, sizeof places[i].first);
		target = &places[i].target;
		target->buffer = malloc(offer.frame.loan_len_bytes);
		WEFT_ASSERT(target->buffer);
	}
	WEFT_ASSERT(weft__direct_answer(&fuzz.port->base, &offer, target) <= WEFT__OFFER_MOST_BYTES);
	return true;
}
