/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The resolver's answers for a node's peers. A lookup that is no longer wanted is left to its thread.
 */
#include "node/hosts.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft_internal/resolver.h>

#define FRESH_NS UINT64_C(1000000000)       /* an older answer is refreshed when it is needed */
#define REFRESH_WAIT_NS UINT64_C(250000000) /* after this a slow name server is not waited for */
#define OPEN_WAIT_NS UINT64_C(10000000000)  /* for all names together */
#define FORGET_NS UINT64_C(3600000000000)
#define THREADS_MAX 64

struct lookup {
	struct weft__lookup_shared shared;
	char name[WEFT_HOST_MAX + 1], why[WEFT_ERROR_BYTES];
	struct weft__ips ips;
	uint64_t ended_ns;
};

struct weft__host {
	struct weft__host *next;
	char name[WEFT_HOST_MAX + 1], why[WEFT_ERROR_BYTES]; /* why the last lookup failed, or "" */
	struct weft__ips ips;                                /* of the last lookup that succeeded */
	struct lookup *lookup;
	uint64_t began_ns, ended_ns, used_ns;
	bool has_warned;
};

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static void name_of(const char *address, char name[WEFT_HOST_MAX + 1])
{
	snprintf(name, WEFT_HOST_MAX + 1, "%.*s", (int)strcspn(address, ":"), address);
}

/* ---- one lookup ---- */

static void add_ip(const struct addrinfo *address, const char *ip, void *user)
{
	struct weft__ips *ips = user;

	if (ips->count < WEFT__HOST_IPS_MAX && strlen(ip) < sizeof ips->texts[0] - 2)
		snprintf(ips->texts[ips->count++], sizeof ips->texts[0], address->ai_family == AF_INET ? "%s" : "[%s]",
			 ip);
}

/* out starts as zeros. */
static int resolve(const char *name, struct weft__ips *out)
{
	int rc = weft__resolve(name, NULL, add_ip, out);

	return rc < 0 || out->count ? rc : weft_set_error(WEFT_EUNREACHABLE, "host \"%s\" has no IP address", name);
}

static void run_lookup(void *arg)
{
	struct lookup *lookup = arg;

	if (resolve(lookup->name, &lookup->ips) < 0)
		snprintf(lookup->why, sizeof lookup->why, "%s", weft_last_error());
	lookup->ended_ns = now_ns();
}

static void start_lookup(struct weft__host *host)
{
	struct lookup *lookup = calloc(1, sizeof *lookup);

	host->began_ns = now_ns();
	if (lookup) {
		memcpy(lookup->name, host->name, sizeof host->name);
		atomic_init(&lookup->shared.references, 1);
		if (weft__lookup_start(&lookup->shared, run_lookup, lookup) == 0) {
			host->lookup = lookup;
			return;
		}
	}
	snprintf(host->why, sizeof host->why, "host \"%s\" cannot be resolved: %.200s", host->name,
		 lookup ? weft_last_error() : "no memory");
	host->ended_ns = host->began_ns;
	free(lookup);
}

/* ---- the answers that are kept ---- */

static void warn(struct weft__host *host, const char *why)
{
	if (!host->has_warned)
		weft_log(WEFT_LOG_WARN, "discovery", "unusable host %s why %s", host->name, why);
	host->has_warned = true;
}

/* After a failure the old addresses stay: the peer may well be there while the name server is down. */
static void collect(struct weft__host *host)
{
	struct lookup *lookup = host->lookup;

	if (!lookup || !weft__lookup_is_done(&lookup->shared))
		return;
	if (lookup->ips.count && (*host->why || memcmp(&host->ips, &lookup->ips, sizeof host->ips) != 0)) {
		weft_log(host->has_warned ? WEFT_LOG_INFO : WEFT_LOG_DEBUG, "discovery", "resolved host %s address %s",
			 host->name, lookup->ips.texts[0]);
		host->ips = lookup->ips;
		host->has_warned = false;
	}
	memcpy(host->why, lookup->why, sizeof host->why);
	host->ended_ns = lookup->ended_ns;
	host->lookup = NULL;
	free(lookup);
}

/* Also collects all answers, forgets hosts that nobody asks for, and counts the lookups that are running. */
static struct weft__host *find(struct weft__hosts *hosts, const char *address, unsigned int *running)
{
	struct weft__host *found = NULL;
	char name[WEFT_HOST_MAX + 1];
	uint64_t at_ns = now_ns();

	name_of(address, name);
	for (struct weft__host **at = &hosts->first, *host; (host = *at);) {
		collect(host);
		*running += host->lookup != NULL;
		if (strcmp(host->name, name) == 0)
			found = host;
		if (host == found || host->lookup || at_ns < host->used_ns + FORGET_NS) {
			at = &host->next;
			continue;
		}
		*at = host->next;
		free(host);
	}
	if (!found && (found = calloc(1, sizeof *found))) {
		memcpy(found->name, name, sizeof name);
		found->next = hosts->first;
		hosts->first = found;
	}
	if (found)
		found->used_ns = at_ns;
	return found;
}

int weft__hosts_get(struct weft__hosts *hosts, const char *address, enum weft__host_wait wait, struct weft__ips *out)
{
	unsigned int running = 0;
	struct weft__host *host = find(hosts, address, &running);

	if (!host)
		return weft_set_error(WEFT_ENOMEM, "no memory to look up %s", address);
	if (!host->lookup && running < THREADS_MAX && (!host->ended_ns || now_ns() > host->ended_ns + FRESH_NS))
		start_lookup(host);
	if (wait == WEFT__HOST_BLOCK && !hosts->open_deadline_ns)
		hosts->open_deadline_ns = now_ns() + OPEN_WAIT_NS;
	while (wait == WEFT__HOST_BLOCK && host->lookup && now_ns() < hosts->open_deadline_ns) {
		usleep(200);
		collect(host);
	}
	if (!host->ended_ns ||
	    (wait == WEFT__HOST_FRESH && host->lookup && now_ns() < host->began_ns + REFRESH_WAIT_NS))
		return weft_set_error(WEFT_EAGAIN, "host \"%s\" is not resolved yet", host->name);
	if (*host->why && wait != WEFT__HOST_BLOCK)
		warn(host, host->why);
	if (!host->ips.count)
		return weft_set_error(WEFT_EUNREACHABLE, "%s", host->why);
	*out = host->ips;
	return 0;
}

void weft__hosts_warn(struct weft__hosts *hosts, const char *address)
{
	unsigned int running = 0;
	struct weft__host *host = find(hosts, address, &running);

	if (host)
		warn(host, weft_last_error());
}

void weft__hosts_fini(struct weft__hosts *hosts)
{
	for (struct weft__host *host; (host = hosts->first); free(host)) {
		hosts->first = host->next;
		if (host->lookup)
			weft__lookup_release(&host->lookup->shared);
	}
}

/* ---- this machine's own name ---- */

int weft__host_resolve_own(const struct weft_net_driver *net, const char *address, char out[WEFT_NET_TEXT_MAX])
{
	char text[WEFT_HOST_PORT_MAX], name[WEFT_HOST_MAX + 1];
	struct weft_net_address parsed;
	struct weft__ips ips = {0};
	int len = (int)strlen(address), rc;

	while (len && isspace((unsigned char)address[len - 1]))
		len--;
	snprintf(text, sizeof text, "%.*s", len, address);
	rc = weft_address_read(net, text, &parsed);
	if (rc != WEFT_ADDRESS_IS_NAME) {
		snprintf(out, WEFT_NET_TEXT_MAX, "%.*s", len, address);
		return rc;
	}
	name_of(text, name);
	rc = resolve(name, &ips);
	if (rc < 0)
		return rc;
	snprintf(out, WEFT_NET_TEXT_MAX, "%s%.6s", ips.texts[0], strchr(text, ':'));
	/* Debian's /etc/hosts gives the machine's own name the address 127.0.1.1. */
	if (!strstr(name, "localhost") && net->address_read(out, &parsed) == 0 && net->is_loopback(&parsed))
		weft_log(WEFT_LOG_WARN, "discovery", "loopback host %s address %s: other machines cannot reach it",
			 name, ips.texts[0]);
	return 0;
}
