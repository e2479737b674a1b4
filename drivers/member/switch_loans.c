/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Payloads that the NIC reads in a leaf's memory. The runner registers a segment when the first of them lies there; until then
 * they are copied. A segment stays mapped until the NIC has let go of it, even if the leaf has died.
 */
#include "member/switch_private.h"

#include <weft/assert.h>

#define PORT_REGION_BYTES (UINT64_C(4) << 30) /* bounds what one port of a leaf makes us pin */

/* The runner has a region while it is OPENING or CLOSING. */
enum state { FREE, CLAIMED, OPENING, OPEN, REFUSED, CLOSING, CLOSED };

static enum state state_of(const struct switch_region *region)
{
	/* acquire: pairs with the release of set_state */
	return atomic_load_explicit(&region->state, memory_order_acquire);
}

static void set_state(struct switch_region *region, enum state state)
{
	/* release: pairs with the acquires of state_of and claim */
	atomic_store_explicit(&region->state, state, memory_order_release);
}

void weft__switch_region_work(struct weft_work_item *item, unsigned int events)
{
	struct weft_switch *sw = WEFT_CONTAINER_OF(item, struct weft_switch, region_work);
	const struct weft_net_driver *driver = sw->opts.driver;

	(void)events;
	for (struct switch_region *region = sw->regions; region < sw->regions + WEFT_NET_LEAF_REGIONS; region++) {
		enum state state = state_of(region);

		if (state == OPENING) {
			set_state(region, driver->region_open(sw->net, &region->registered) == 0 ? OPEN : REFUSED);
		} else if (state == CLOSING) {
			driver->region_close(sw->net, &region->registered);
			set_state(region, CLOSED);
		}
	}
}

static void ask_runner(struct weft_switch *sw, struct switch_region *region, enum state state)
{
	set_state(region, state);
	weft_work_post(sw->opts.runner, &sw->region_work, 1);
}

static struct switch_region *claim(struct weft_switch *sw)
{
	for (struct switch_region *region = sw->regions; region < sw->regions + WEFT_NET_LEAF_REGIONS; region++) {
		unsigned int state = FREE;

		/* acquire: pairs with the release of set_state */
		if (state_of(region) == FREE &&
		    atomic_compare_exchange_strong_explicit(&region->state, &state, CLAIMED, memory_order_acquire,
							    memory_order_relaxed))
			return region;
	}
	return NULL;
}

static void add_region(struct switch_line *line, const void *data)
{
	struct weft_switch *sw = line->queue->sw;
	const struct weft_mapping *mapping = sw->shm->mapping_of(line->path, data);
	struct switch_region *region = mapping->len_bytes <= PORT_REGION_BYTES - line->region_bytes ? claim(sw) : NULL;

	if (!region)
		return;
	region->registered = (struct weft_driver_region){.data = mapping->base,
							 .len_bytes = mapping->len_bytes,
							 .index = WEFT_BUF_REGIONS + (uint32_t)(region - sw->regions),
							 .sends = true,
							 .is_read_only = true};
	line->regions[line->region_count++] = region;
	line->region_bytes += mapping->len_bytes;
	ask_runner(sw, region, OPENING);
}

/* NULL: it is not registered, or not yet. */
static const struct weft_driver_region *region_of(struct switch_line *line, const void *data)
{
	for (unsigned int i = 0; i < line->region_count; i++) {
		const struct weft_driver_region *registered = &line->regions[i]->registered;

		if ((uintptr_t)data - (uintptr_t)registered->data < registered->len_bytes)
			return state_of(line->regions[i]) == OPEN ? registered : NULL;
	}
	if (line->region_count < SWITCH_PORT_REGIONS)
		add_region(line, data);
	return NULL;
}

static void return_loan(struct weft__external_buf *external)
{
	struct switch_loan *loan = WEFT_CONTAINER_OF(external, struct switch_loan, external);
	struct switch_line *line = loan->line;

	if (line->up)
		line->queue->port->release(line->path, loan->id);
	line->loan_count--;
	line->queue->loan_count--;
	loan->line = NULL;
}

struct weft_buf *weft__switch_borrow(struct switch_line *line, bool *is_for_nic)
{
	struct weft_switch_queue *queue = line->queue;
	const struct weft_rx_frame *frame = &line->payloads;
	const struct weft_driver_region *region = region_of(line, frame->loan_data);
	struct switch_loan *loan;

	WEFT_ASSERT(queue->loan_count < SWITCH_NIC_LOANS + SWITCH_BATCH);
	while ((loan = &queue->loans[queue->next_loan])->line)
		queue->next_loan = (queue->next_loan + 1) % (SWITCH_NIC_LOANS + SWITCH_BATCH);
	weft__external_buf_init(&loan->external, frame->loan_data, frame->loan_len_bytes, return_loan);
	loan->line = line;
	loan->id = frame->loan_id;
	*is_for_nic = region && queue->loan_count < SWITCH_NIC_LOANS;
	if (region)
		loan->external.buf.segment_id = WEFT_BUF_FIRST_REGION + region->index;
	line->loan_count++;
	queue->loan_count++;
	line->payloads.loan_data = NULL;
	return &loan->external.buf;
}

bool weft__switch_drain(struct switch_line *line)
{
	for (unsigned int i = line->region_count; !line->loan_count && i-- > 0;) {
		struct switch_region *region = line->regions[i];
		enum state state = state_of(region);

		if (state == OPEN) {
			ask_runner(line->queue->sw, region, CLOSING);
		} else if (state == CLOSED || state == REFUSED) {
			set_state(region, FREE);
			line->regions[i] = line->regions[--line->region_count];
		}
	}
	return !line->loan_count && !line->region_count;
}
