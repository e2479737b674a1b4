/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a DNS response with libresolv.
 */
#include "discovery/dns_answer.h"

#include <arpa/inet.h>
#include <resolv.h>
#include <string.h>
#include <sys/param.h>

#define SRV_PORT_AT 4
#define SRV_TARGET_AT 6

static void report(const ns_msg *message, const ns_rr *record, weft__dns_record_fn *on_record, void *user)
{
	const unsigned char *data = record->rdata;
	char host[NS_MAXDNAME];

	if (record->type == ns_t_a && record->rdlength == NS_INADDRSZ)
		on_record(user, inet_ntop(AF_INET, data, host, sizeof host), 0);
	if (record->type == ns_t_aaaa && record->rdlength == NS_IN6ADDRSZ)
		on_record(user, inet_ntop(AF_INET6, data, host, sizeof host), 0);
	/* The target "." says that there is no such service (RFC 2782). */
	if (record->type == ns_t_srv && record->rdlength > SRV_TARGET_AT && ns_get16(data + SRV_PORT_AT) &&
	    dn_expand(ns_msg_base(*message), ns_msg_end(*message), data + SRV_TARGET_AT, host, sizeof host) > 0 &&
	    *host)
		on_record(user, host, ns_get16(data + SRV_PORT_AT));
}

uint32_t weft__dns_answer_read(const unsigned char *message, int len_bytes, int type, weft__dns_record_fn *on_record,
			       void *user)
{
	uint32_t least = UINT32_MAX;
	ns_msg parsed;
	ns_rr record;

	if (len_bytes < NS_HFIXEDSZ || ns_initparse(message, len_bytes, &parsed) < 0)
		return 0;
	for (int i = 0; i < ns_msg_count(parsed, ns_s_an); i++) {
		if (ns_parserr(&parsed, ns_s_an, i, &record) < 0)
			return 0;
		least = MIN(least, record.ttl);
		if (record.type == type)
			report(&parsed, &record, on_record, user);
	}
	return least > INT32_MAX ? 0 : least; /* RFC 2181, section 8 */
}
