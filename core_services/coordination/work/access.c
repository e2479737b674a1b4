/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies the access rules to fast tasks, which weftd never sees.
 */
#include "coordination/work/queue.h"

#include <weft/driver.h>
#include <weft_internal/grants.h>

static int ask_member(const struct weft_access_request *request, void *control)
{
	return weft_control_authorize(control, request);
}

/* A worker can tell the user of a local sender, and with certificates the host of a remote one. */
int weft__task_authorize(const struct weft_task_queue *queue, const struct weft_rx *rx)
{
	static const struct weft__grant grants[] = {WEFT__TASK_GRANTS(WEFT__GRANT_ROW)};
	struct weft_access_request request = {.uid = WEFT_ACCESS_SELF, .name = queue->ns};
	struct weft_auth auth;

	if (rx) {
		int rc = weft_rx_auth(rx, &auth, sizeof auth);

		if (rc < 0)
			return rc;
		if (auth.method == WEFT_AUTH_CERTIFICATE && (auth.delegated || auth.member))
			request.member = auth.name;
		else if (auth.uid == UINT32_MAX)
			return 0;
		request.uid = auth.uid;
	}
	return weft__grant_check(grants[TASK_REQUEST_RUN], request, ask_member, queue->control);
}
