/* SPDX-License-Identifier: Apache-2.0 */
/* Replays. Their library is loaded on first use, so that a release without replays needs none of its dependencies. */
#include "nif.h"

#include <dlfcn.h>
#include <stdlib.h>

#define LIBRARY "libweft-control.so.0"

struct nif_replay_calls nif_replay_calls;

/* The caller holds the node's lock. */
static int load_library(void)
{
	struct nif_replay_calls *calls = &nif_replay_calls;
	void *library;

	if (calls->open)
		return 0;
	library = dlopen(LIBRARY, RTLD_NOW);
	if (!library || !(calls->close = dlsym(library, "weft_replay_close")) ||
	    !(calls->next = dlsym(library, "weft_replay_next")) ||
	    !(calls->cursor = dlsym(library, "weft_replay_cursor")) ||
	    !(calls->open = dlsym(library, "weft_replay_open")))
		return weft_set_error(WEFT_ENODEV, "a replay needs " LIBRARY ": %s", dlerror());
	return 0;
}

/* replay(Node, Pattern, Last, SinceNs, Cursor, Recorder, Recording, UntilCaughtUp): it delivers nothing before set_active. */
NIF(replay)
{
	struct weft_replay_opts opts = {.size = sizeof opts};
	struct nif_handle *handle;
	struct nif_node *node;
	ERL_NIF_TERM result;
	const char *pattern;
	int rc, last, until_caught_up;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node) || !nif_get_text(env, argv[1], &pattern) ||
	    !pattern || !enif_get_int(env, argv[2], &last) || !enif_get_uint64(env, argv[3], &opts.since_ns) ||
	    !nif_get_text(env, argv[4], &opts.cursor) || !enif_get_uint64(env, argv[5], &opts.recorder) ||
	    !nif_get_text(env, argv[6], &opts.recording) || !enif_get_int(env, argv[7], &until_caught_up))
		return enif_make_badarg(env);
	opts.last = last;
	opts.until_caught_up = until_caught_up;
	rc = nif_enter(node);
	if (rc)
		return nif_status(env, rc);
	handle = nif_handle_new(node, NIF_SUBSCRIBER);
	rc = load_library() ?: nif_open_session(node);
	if (rc == 0)
		rc = nif_replay_calls.open(node->topics, pattern, &opts, &handle->replay);
	result = nif_handle_result(env, handle, rc);
	nif_leave(env, node);
	return result;
}

NIF(cursor)
{
	struct nif_handle *handle;
	ERL_NIF_TERM result;
	char *text = NULL;
	int rc;

	if (!enif_get_resource(env, argv[0], nif_handle_type, (void **)&handle))
		return enif_make_badarg(env);
	rc = nif_enter(handle->node);
	if (rc)
		return nif_status(env, rc);
	rc = handle->replay ? nif_replay_calls.cursor(handle->replay, &text)
			    : weft_set_error_static(WEFT_ECLOSED, "this is not an open replay");
	nif_leave(env, handle->node);
	result = nif_result(env, rc, nif_string(env, text ?: ""));
	free(text);
	return result;
}
