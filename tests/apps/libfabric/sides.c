/* SPDX-License-Identifier: Apache-2.0 */
#include "sides.h"

#include "patience.h"

struct side a, b;
unsigned char out[LARGE], in[LARGE];

struct fi_info *make_hints(void)
{
	struct fi_info *hints = fi_allocinfo();

	hints->caps = FI_MSG | FI_TAGGED | FI_RMA | FI_ATOMIC | FI_DIRECTED_RECV | FI_MULTI_RECV | FI_SOURCE |
		      FI_FENCE | FI_RMA_EVENT;
	hints->ep_attr->type = FI_EP_RDM;
	hints->domain_attr->threading = FI_THREAD_DOMAIN;
	hints->fabric_attr->prov_name = strdup("weft");
	return hints;
}

void open_side(struct side *side, struct fi_info *info, uint64_t cq_flags)
{
	struct fi_cq_attr cq = {.format = FI_CQ_FORMAT_TAGGED, .wait_obj = FI_WAIT_FD};
	struct fi_cntr_attr cntr = {.wait_obj = FI_WAIT_UNSPEC};

	side->info = info;
	MUST(fi_fabric(info->fabric_attr, &side->fabric, NULL));
	MUST(fi_domain(side->fabric, info, &side->domain, NULL));
	MUST(fi_av_open(side->domain, &(struct fi_av_attr){.type = FI_AV_TABLE}, &side->av, NULL));
	MUST(fi_cq_open(side->domain, &cq, &side->cq, NULL));
	MUST(fi_cntr_open(side->domain, &cntr, &side->sent, NULL));
	MUST(fi_cntr_open(side->domain, &cntr, &side->received, NULL));
	MUST(fi_endpoint(side->domain, info, &side->ep, NULL));
	CU_ASSERT(fi_enable(side->ep) == -FI_ENOAV);
	MUST(fi_ep_bind(side->ep, &side->av->fid, 0));
	CU_ASSERT(fi_enable(side->ep) == -FI_ENOCQ);
	MUST(fi_ep_bind(side->ep, &side->cq->fid, FI_TRANSMIT | FI_RECV | cq_flags));
	MUST(fi_ep_bind(side->ep, &side->sent->fid, FI_SEND | FI_READ | FI_WRITE));
	MUST(fi_ep_bind(side->ep, &side->received->fid, FI_RECV | FI_REMOTE_READ | FI_REMOTE_WRITE));
	CU_ASSERT(fi_send(side->ep, out, 1, NULL, 0, NULL) == -FI_EOPBADSTATE);
	MUST(fi_enable(side->ep));
}

void close_side(struct side *side)
{
	if (!side->ep)
		return;
	CU_ASSERT(fi_close(&side->cq->fid) == -FI_EBUSY && fi_close(&side->av->fid) == -FI_EBUSY);
	CU_ASSERT(fi_close(&side->domain->fid) == -FI_EBUSY && fi_close(&side->fabric->fid) == -FI_EBUSY);
	MUST(fi_close(&side->ep->fid));
	MUST(fi_close(&side->sent->fid));
	MUST(fi_close(&side->received->fid));
	MUST(fi_close(&side->cq->fid));
	MUST(fi_close(&side->av->fid));
	MUST(fi_close(&side->domain->fid));
	MUST(fi_close(&side->fabric->fid));
	fi_freeinfo(side->info);
	*side = (struct side){0};
}

void open_sides(struct fi_info *hints, uint64_t cq_flags)
{
	char names[3][FI_NAME_MAX];
	size_t len = FI_NAME_MAX;
	struct fi_info *info;

	MUST(fi_getinfo(API, NULL, NULL, 0, hints, &info));
	fi_freeinfo(hints);
	open_side(&a, fi_dupinfo(info), cq_flags);
	open_side(&b, info, cq_flags);
	MUST(fi_getname(&a.ep->fid, names[0], &len));
	MUST(fi_getname(&b.ep->fid, names[1], &len));
	MUST(fi_getname(&a.ep->fid, names[2], &len));
	CU_ASSERT_FATAL(fi_av_insert(a.av, names[0], 2, NULL, 0, NULL) == 2);
	CU_ASSERT_FATAL(fi_av_insert(b.av, names[1], 2, NULL, 0, NULL) == 2);
	for (size_t i = 0; i < LARGE; i++)
		out[i] = (unsigned char)(i % 251 + 1);
	memset(in, 0, sizeof in);
}

void close_sides(void)
{
	close_side(&a);
	close_side(&b);
}

void progress(void)
{
	if (a.ep)
		fi_cq_read(a.cq, NULL, 0);
	if (b.ep)
		fi_cq_read(b.cq, NULL, 0);
}

struct fi_cq_err_entry expect(struct side *side, const void *context, int error)
{
	struct fi_cq_err_entry entry = {0};
	ssize_t rc;

	CU_ASSERT_FATAL(PATIENCE_UNTIL(progress(), (rc = fi_cq_read(side->cq, &entry, 1)) != -FI_EAGAIN));
	if (rc == -FI_EAVAIL)
		rc = fi_cq_readerr(side->cq, &entry, 0);
	CU_ASSERT_FATAL(rc == 1);
	CU_ASSERT(entry.op_context == context);
	CU_ASSERT(entry.err == error);
	return entry;
}

bool is_quiet(struct side *side)
{
	return fi_cq_read(side->cq, NULL, 0) == -FI_EAGAIN;
}

void catch_up(void)
{
	static char marker;

	MUST(fi_trecvmsg(b.ep, &(struct fi_msg_tagged){.addr = PEER, .tag = UINT64_MAX, .context = &marker},
			 FI_COMPLETION));
	POST(fi_tinject(a.ep, NULL, 0, PEER, UINT64_MAX));
	expect(&b, &marker, 0);
}
