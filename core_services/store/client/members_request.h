/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to the overlay worker of a connection's member, one at a time.
 */
#ifndef WEFT_CLIENT_MEMBERS_REQUEST_H
#define WEFT_CLIENT_MEMBERS_REQUEST_H

#include <weft/members.h>

struct members_requester;

/* reply is NULL unless status is 0; else it is a string that the callback takes. It may send again, or close. */
typedef void members_reply_fn(int status, char *reply, void *user);

/* Keeps control and user. -WEFT_ENOMEM, -WEFT_ENOSPC. */
int weft__members_requester_open(struct weft_control *control, members_reply_fn *on_reply, void *user,
				 struct members_requester **out);
/* No callback comes after. */
void weft__members_requester_close(struct members_requester **requester);
/* Sends from start_ns on, as soon as there is a member. Keeps request until on_reply, which follows once. */
void weft__members_request(struct members_requester *requester, const char *request, uint64_t start_ns,
			   uint64_t deadline_ns);

#endif
