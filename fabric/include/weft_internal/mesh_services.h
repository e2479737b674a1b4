/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The numbers of weft's own services on the overlay; not installed. They are part of the protocol and are never reused.
 */
#ifndef WEFT_INTERNAL_MESH_SERVICES_H
#define WEFT_INTERNAL_MESH_SERVICES_H

#include <weft/overlay.h>

enum weft__mesh_service_number {
	WEFT__MESH_MEMBERS = 0, /* surveys and CRLs; it also carries the extended services */
	WEFT__MESH_QUERIES = 1,
	WEFT__MESH_TOPICS = 2,
	WEFT__MESH_CACHE = 3,  /* WEFT_CACHE_MESH_SERVICE */
	WEFT__MESH_EVENTS = 4, /* WEFT_EVENT_MESH_SERVICE */
	WEFT__MESH_STATE = 5,  /* WEFT_STATE_MESH_SERVICE */
	WEFT__MESH_TOPOLOGY_PROBE = 6,
	WEFT__MESH_TRACE = 7,
	WEFT__MESH_FIRST_APPLICATION = 8, /* up to WEFT_OVERLAY_SERVICES - 1 */

	/*
	 * A new service takes the next number from here on. Members drop frames with such a number, so its messages travel inside
	 * those of WEFT__MESH_MEMBERS, which every version relays, and ignores if it lacks the service.
	 */
	WEFT__MESH_FIRST_EXTENDED = 128,
};

/* These reach all members in rounds, so their messages travel over existing links. */
#define WEFT__MESH_CONTROL_SERVICES (1u << WEFT__MESH_QUERIES | 1u << WEFT__MESH_TOPOLOGY_PROBE)

#define WEFT__MESH_EXTENDED_COUNT 16 /* up to 128 need no change of the protocol */
#define WEFT__MESH_EXTENDED_PREFIX_BYTES 2
#define WEFT__MESH_EXTENDED_MESSAGE_MAX (WEFT_OVERLAY_MESSAGE_MAX - WEFT__MESH_EXTENDED_PREFIX_BYTES)

#endif
