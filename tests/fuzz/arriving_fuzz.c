/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages that are offered when they begin and go straight into place (channel/arriving.c), amid all that link_fuzz.c does.
 * The peer begins several with one number, ends another than it began, or none. Each buffer comes back once, is not written after
 * that, and has all of its message.
 */
#include "channel/receive.h"
#include "fuzz.h"
#include "link_fuzz.h"
#include "mock_driver.h"
#include "wire/meta.h"

static void begin_message(struct mock_path *path, uint8_t what, uint8_t how)
{
	const struct weft__link *link = mock_path_base(path)->user;
	uint16_t id = what & 1;
	const struct weft__rx_lane *lane = link ? weft__rx_lane_at(link, id) : NULL;
	bool has_header = how & 1, is_request = how >= 0xe0;
	const uint64_t head[3] = {how >> 1 & 1, how >> 2 & 1};
	uint64_t meta = weft__meta(is_request ? WEFT__REQUEST : WEFT__DATA, has_header ? WEFT__HAS_HEADER : 0, id,
				   (lane ? lane->next_sequence : 0) + (what >> 1 & 1));

	if (mock_begin(path, meta, head, has_header * WEFT__HEADER_BYTES + is_request * WEFT__REQUEST_ID_BYTES,
		       how & 8 ? 66000 : 70000))
		weft__receive_offer(fuzz.context, fuzz.context->ports[0]);
}

static void step(struct fuzz_input *in)
{
	uint8_t what = fuzz_byte(in);
	struct mock_path *path = mock_path_at(what >= 0xe0);

	if (what & 4)
		mock_finish(what % 4);
	else if (path)
		begin_message(path, what, fuzz_byte(in));
	if (!(what & 8))
		fuzz_turn(0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	fuzz_run((struct fuzz_input){data, data + len_bytes}, step);
	return 0;
}
