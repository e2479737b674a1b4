/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Simultaneous open: when two nodes connect to each other at once, one attempt ends with -WEFT_EBUSY before it costs a TLS
 * handshake. Its link then takes the peer's path, or tries again. The handshake that has begun wins, and otherwise that of the
 * higher incarnation. Incarnations are not authenticated yet, so a forged one can delay a connection, as a forged refusal can.
 */
#include "path/handshake/accepted.h"
#include "path/handshake/attempt.h"

#include <string.h>

bool weft__simultaneous_applies(const struct weft__path_device *device, const struct weft__handshake *theirs)
{
	return theirs->features & WEFT__FEATURE_SHARED_LINK && device->opts.security &&
	       device->opts.security->is_shared_link && theirs->incarnation != device->opts.incarnation;
}

/* Our attempt to connect to the sender of the request, or NULL. Until its cookie comes, an attempt knows only an address. */
static struct weft__connect_attempt *find_opposite(struct weft__path_device *device,
						   const struct weft__handshake *request,
						   const struct weft_net_address *from)
{
	bool shares_address = request->code; /* only the nodes of a shared NIC take replies at another port than 0 */

	WEFT_LIST_FOR_EACH(at, &device->connects) {
		struct weft__connect_attempt *attempt = WEFT_CONTAINER_OF(at, struct weft__connect_attempt, link);

		if (attempt->handshake.features & WEFT__FEATURE_SHARED_LINK &&
		    (attempt->session ? attempt->peer_incarnation == request->incarnation
				      : !shares_address && memcmp(&attempt->route->to, from, sizeof *from) == 0))
			return attempt;
	}
	return NULL;
}

bool weft__simultaneous_refuses(struct weft__path_device *device, const struct weft__handshake *request,
				const struct weft_net_address *from)
{
	struct weft__connect_attempt *attempt;

	if (!weft__simultaneous_applies(device, request) || request->incarnation > device->opts.incarnation ||
	    request->piece.offset || request->piece.refusal)
		return false;
	attempt = find_opposite(device, request, from);
	/* A firewall may be blocking an attempt that has no cookie, so that wins only once. */
	if (!attempt || (!attempt->session && (attempt->has_won || request->form != WEFT__FORM_CONNECT)))
		return false;
	attempt->has_won = true;
	return true;
}

void weft__simultaneous_on_accept(struct weft__path_device *device, const struct weft__handshake *request,
				  const struct weft_net_address *from)
{
	struct weft__connect_attempt *attempt = find_opposite(device, request, from);

	/* After our last flight, the peer may have a path for the attempt. */
	if (attempt && !(attempt->session && weft__session_is_done(attempt->session)))
		weft__attempt_end(attempt, -WEFT_EBUSY, "the peer has connected first");
}

bool weft__simultaneous_yields(struct weft__connect_attempt *attempt, const struct weft__handshake *cookie)
{
	struct weft__path_device *device = attempt->device;

	if (!(attempt->handshake.features & WEFT__FEATURE_SHARED_LINK) || !weft__simultaneous_applies(device, cookie))
		return false;
	attempt->peer_incarnation = cookie->incarnation;
	return weft__half_open_has_shared_link(device, cookie->incarnation) ||
	       weft__accepted_take_shared_link(device, cookie->incarnation);
}

bool weft__path_is_tie_broken(const struct weft_device *device)
{
	return ((const struct weft__path_device *)(const void *)device)->secure.is_tie_broken;
}
