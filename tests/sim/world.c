/* SPDX-License-Identifier: Apache-2.0 */
/* Chance, memory and time. */
#include "world.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define AGENDA_MAX 65536
#define MEMORY_BYTES (256u << 20)
#define EVENTS_MAX 5000000

struct appointment {
	uint64_t at_ns, order;
	struct event event;
};

struct world world;

static struct appointment agenda[AGENDA_MAX]; /* a heap, from 1 */
static uint64_t pending, scheduled;
static char *memory;
static size_t used_bytes;

uint64_t below(uint64_t bound)
{
	return weft_random_below(&world.random, bound);
}

bool chance(unsigned int per_mille)
{
	return per_mille && below(1000) < per_mille;
}

void *allocate(size_t len_bytes)
{
	size_t offset_bytes = used_bytes;

	if (!memory)
		memory = malloc(MEMORY_BYTES);
	used_bytes += roundup(len_bytes, 8);
	REQUIRE(memory && used_bytes <= MEMORY_BYTES, "limits: the run is out of memory");
	return memory + offset_bytes;
}

void *duplicate(const void *data, size_t len_bytes)
{
	return len_bytes ? memcpy(allocate(len_bytes), data, len_bytes) : NULL;
}

static bool is_before(const struct appointment *a, const struct appointment *b)
{
	return a->at_ns != b->at_ns ? a->at_ns < b->at_ns : a->order < b->order;
}

void after(uint64_t delay_ns, struct event event)
{
	struct appointment added = {world.now_ns + delay_ns, ++scheduled, event};
	uint64_t at = ++pending;

	REQUIRE(pending < AGENDA_MAX && scheduled < EVENTS_MAX, "liveness: a storm of events");
	for (; at > 1 && is_before(&added, &agenda[at / 2]); at /= 2)
		agenda[at] = agenda[at / 2];
	agenda[at] = added;
}

static void remove_first(void)
{
	struct appointment last = agenda[pending--];
	uint64_t at = 1;

	for (uint64_t child = 2; child <= pending; at = child, child *= 2) {
		child += child < pending && is_before(&agenda[child + 1], &agenda[child]);
		if (is_before(&last, &agenda[child]))
			break;
		agenda[at] = agenda[child];
	}
	agenda[at] = last;
}

void world_run(uint64_t span_ns)
{
	uint64_t end_ns = world.now_ns + span_ns;

	while (pending && agenda[1].at_ns <= end_ns) {
		struct event event = agenda[1].event;

		world.now_ns = agenda[1].at_ns;
		remove_first();
		if (event.life && event.life != event.machine->life)
			continue;
		if (event.machine && event.machine->stopped_until_ns > world.now_ns)
			after(event.machine->stopped_until_ns - world.now_ns, event);
		else
			event.happen(&event);
	}
	world.now_ns = end_ns;
}

void world_end(void)
{
	FOR_EACH_MACHINE(machine)
		machine_halt(machine);
	pending = scheduled = used_bytes = 0;
}

/* Replaces weft_assert_failed, so that a failed assertion reports its seed like any other violation. */
void __wrap_weft_assert_failed(const char *expression, const char *file, int line, const char *function);

void __wrap_weft_assert_failed(const char *expression, const char *file, int line, const char *function)
{
	(void)file;
	violate("the assertion in %s, line %d: %s", function, line, expression);
}

void violate(const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(world.violation, sizeof(world.violation), format, arguments);
	va_end(arguments);
	TRACE(NULL, "VIOLATION of %s", world.violation);
	longjmp(world.end, 1);
}
