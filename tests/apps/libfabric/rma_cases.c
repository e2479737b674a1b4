/* SPDX-License-Identifier: Apache-2.0 */
/*
 * fi_rma(3), fi_atomic(3) and fi_mr(3).
 */
#include "sides.h"

#include <complex.h>

#define REMOTE (FI_REMOTE_READ | FI_REMOTE_WRITE)
#define KEY 77

static struct fid_mr *expose(void *buffer, size_t len, uint64_t access, uint64_t key)
{
	struct fid_mr *mr;

	MUST(fi_mr_reg(b.domain, buffer, len, access, 0, key, 0, &mr, NULL));
	return mr;
}

static void finish(struct fid_mr *mr)
{
	MUST(fi_close(&mr->fid));
	close_sides();
}

void rma_writes_and_reads_in_order(void)
{
	static unsigned char back[LARGE];
	struct fi_cq_err_entry entry;
	struct fid_cntr *writes;
	struct fid_mr *mr;

	open_sides(make_hints(), 0);
	mr = expose(in, LARGE, REMOTE, KEY);
	MUST(fi_cntr_open(b.domain, &(struct fi_cntr_attr){0}, &writes, NULL));
	MUST(fi_mr_bind(mr, &writes->fid, FI_REMOTE_WRITE));
	POST(fi_writedata(a.ep, out, LARGE, NULL, UINT64_MAX, PEER, 0, KEY, out));
	POST(fi_inject_write(a.ep, "last", 4, PEER, LARGE - 4, KEY));
	POST(fi_read(a.ep, back, LARGE, NULL, PEER, 0, KEY, back));
	CU_ASSERT(expect(&a, out, 0).flags == (FI_RMA | FI_WRITE));
	CU_ASSERT(expect(&a, back, 0).flags == (FI_RMA | FI_READ));
	CU_ASSERT(!memcmp(back, out, LARGE - 4) && !memcmp(back + LARGE - 4, "last", 4));
	entry = expect(&b, NULL, 0);
	CU_ASSERT(entry.flags == (FI_RMA | FI_REMOTE_WRITE | FI_REMOTE_CQ_DATA) && entry.data == UINT64_MAX);
	POST(fi_read(a.ep, NULL, 0, NULL, PEER, LARGE, KEY, back));
	expect(&a, back, 0);
	CU_ASSERT(is_quiet(&b) && fi_cntr_read(writes) == 2 && fi_cntr_read(b.received) == 4 &&
		  fi_cntr_read(a.sent) == 4);
	MUST(fi_close(&mr->fid));
	MUST(fi_close(&writes->fid));
	close_sides();
}

void rma_spans_several_regions(void)
{
	static unsigned char back[100010];
	struct fi_rma_iov ranges[] = {{5, 10, KEY + 1}, {0, 100000, KEY}};
	struct iovec from[] = {{out, 70000}, {out + 70000, 30010}};
	struct fid_mr *first, *second;

	open_sides(make_hints(), 0);
	first = expose(in, 100000, REMOTE, KEY);
	second = expose(in + 200000, 15, REMOTE, KEY + 1);
	POST(fi_writemsg(a.ep, &(struct fi_msg_rma){from, NULL, 2, PEER, ranges, 2, NULL, 0}, 0));
	POST(fi_readmsg(a.ep,
			&(struct fi_msg_rma){&(struct iovec){back, sizeof back}, NULL, 1, PEER, ranges, 2, NULL, 0},
			0));
	expect(&a, NULL, 0);
	expect(&a, NULL, 0);
	CU_ASSERT(!memcmp(in + 200005, out, 10) && !memcmp(in, out + 10, 100000) && !in[100000]);
	CU_ASSERT(!memcmp(back, out, sizeof back));
	MUST(fi_close(&second->fid));
	finish(first);
}

void rma_outside_a_region_is_refused(void)
{
	static const struct fi_rma_iov bad[] = {{0, 1, KEY + 9},      {1, 100, KEY},   {0, LARGE, KEY},
						{UINT64_MAX, 2, KEY}, {0, 1, KEY + 1}, {0, 1, KEY + 2}};
	struct fid_mr *mr, *local, *twin;

	open_sides(make_hints(), 0);
	mr = expose(in, 100, REMOTE, KEY);
	local = expose(in, 100, FI_RECV, KEY + 1);
	MUST(fi_close(&expose(in, 100, REMOTE, KEY + 2)->fid));
	CU_ASSERT(fi_mr_reg(b.domain, in, 1, REMOTE, 0, KEY, 0, &twin, NULL) == -FI_ENOKEY);
	for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
		POST(fi_write(a.ep, out, bad[i].len, NULL, PEER, bad[i].addr, bad[i].key, out));
		POST(fi_read(a.ep, out, bad[i].len, NULL, PEER, bad[i].addr, bad[i].key, out));
		expect(&a, out, FI_EACCES);
		expect(&a, out, FI_EACCES);
	}
	MUST(fi_close(&mr->fid));
	mr = expose(in, 100, FI_REMOTE_READ, KEY);
	POST(fi_inject_atomic(a.ep, out, 1, PEER, 0, KEY, FI_UINT8, FI_SUM));
	expect(&a, NULL, FI_EACCES);
	CU_ASSERT(!in[0] && !in[1] && out[0] == 1 && fi_cntr_readerr(a.sent) == 13);
	MUST(fi_close(&local->fid));
	finish(mr);
}

void rma_uses_virtual_addresses_in_basic_mode(void)
{
	struct fi_info *hints = make_hints();
	struct fid_mr *mr;

	hints->domain_attr->mr_mode = 1; /* FI_MR_BASIC, which libfabric 2 deprecates */
	open_sides(hints, 0);
	mr = expose(in, 100, REMOTE, 0);
	POST(fi_write(a.ep, out, 10, NULL, PEER, (uintptr_t)in + 3, fi_mr_key(mr), NULL));
	expect(&a, NULL, 0);
	CU_ASSERT(!memcmp(in + 3, out, 10));
	finish(mr);
}

/* Applies an operation to an unaligned target, and checks the old value and the new. */
#define CHECK(type, datatype, op, target, operand, compare, wanted)         \
	do {                                                                \
		type values[] = {target, operand, compare, 0, 0};           \
		apply(datatype, op, (char *)values, sizeof *values);        \
		CU_ASSERT(values[3] == values[0] && values[4] == (wanted)); \
	} while (0)

static void apply(enum fi_datatype datatype, enum fi_op op, char *values, size_t size)
{
	memcpy(in + 1, values, size);
	if (op >= FI_CSWAP)
		POST(fi_compare_atomic(a.ep, values + size, 1, NULL, values + 2 * size, NULL, values + 3 * size, NULL,
				       PEER, 1, KEY, datatype, op, NULL));
	else
		POST(fi_fetch_atomic(a.ep, values + size, 1, NULL, values + 3 * size, NULL, PEER, 1, KEY, datatype, op,
				     NULL));
	CU_ASSERT(expect(&a, NULL, 0).flags == (FI_ATOMIC | FI_READ));
	memcpy(values + 4 * size, in + 1, size);
}

void atomics_compute_what_the_manual_says(void)
{
	/* For the target 6, the operand -3, and 5 to compare with. */
	static const int results[FI_ATOMIC_OP_LAST] = {
		[FI_MIN] = -3,        [FI_MAX] = 6,           [FI_SUM] = 3,      [FI_PROD] = -18,    [FI_LOR] = 1,
		[FI_LAND] = 1,        [FI_BOR] = -1,          [FI_BAND] = 4,     [FI_LXOR] = 0,      [FI_BXOR] = -5,
		[FI_ATOMIC_READ] = 6, [FI_ATOMIC_WRITE] = -3, [FI_CSWAP] = 6,    [FI_CSWAP_NE] = -3, [FI_CSWAP_LE] = -3,
		[FI_CSWAP_LT] = -3,   [FI_CSWAP_GE] = 6,      [FI_CSWAP_GT] = 6, [FI_MSWAP] = 7,
	};
	struct fid_mr *mr;

	open_sides(make_hints(), 0);
	mr = expose(in, 100, REMOTE, KEY);
	for (enum fi_op op = 0; op <= FI_MSWAP; op++) {
		CHECK(int8_t, FI_INT8, op, 6, -3, 5, results[op]);
		CHECK(int64_t, FI_INT64, op, 6, -3, 5, results[op]);
		if (op != FI_BOR && op != FI_BAND && op != FI_BXOR && op != FI_MSWAP)
			CHECK(long double, FI_LONG_DOUBLE, op, 6, -3, 5, results[op]);
	}
	CHECK(uint16_t, FI_UINT16, FI_MIN, 6, 65533, 0, 6);
	CHECK(uint32_t, FI_UINT32, FI_CSWAP, 5, 9, 5, 9);
	CHECK(int32_t, FI_INT32, FI_SUM, INT32_MAX, 1, 0, INT32_MIN);
	CHECK(__uint128_t, FI_UINT128, FI_SUM, UINT64_MAX, 1, 0, (__uint128_t)1 << 64);
	CHECK(float, FI_FLOAT, FI_SUM, 0.5F, 0.25F, 0, 0.75F);
	CHECK(double complex, FI_DOUBLE_COMPLEX, FI_PROD, 1 + 2 * I, 3 * I, 0, -6 + 3 * I);
	finish(mr);
}

void atomics_cover_vectors_and_know_their_limits(void)
{
	struct fi_rma_ioc ranges[] = {{0, 1000, KEY}, {5000, 3096, KEY}};
	struct fi_ioc from[] = {{out, 10}, {out + 10, 4086}};
	struct fi_atomic_attr attr;
	struct fid_mr *mr;
	size_t count;

	open_sides(make_hints(), 0);
	mr = expose(in, LARGE, REMOTE, KEY);
	MUST(fi_atomicvalid(a.ep, FI_UINT8, FI_BOR, &count));
	MUST(fi_query_atomic(a.domain, FI_DOUBLE, FI_CSWAP, &attr, FI_COMPARE_ATOMIC));
	CU_ASSERT(count == 4096 && attr.count == 512 && attr.size == 8);
	CU_ASSERT(fi_atomicvalid(a.ep, FI_FLOAT, FI_BOR, &count) == -FI_EOPNOTSUPP);
	CU_ASSERT(fi_atomicvalid(a.ep, FI_INT8, FI_ATOMIC_READ, &count) == -FI_EOPNOTSUPP);
	CU_ASSERT(fi_fetch_atomicvalid(a.ep, FI_FLOAT_COMPLEX, FI_MIN, &count) == -FI_EOPNOTSUPP);
	CU_ASSERT(fi_compare_atomicvalid(a.ep, FI_INT8, FI_SUM, &count) == -FI_EOPNOTSUPP);
	CU_ASSERT(fi_atomic(a.ep, out, 4097, NULL, PEER, 0, KEY, FI_UINT8, FI_BOR, NULL) == -FI_EMSGSIZE);
	POST(fi_atomicmsg(a.ep, &(struct fi_msg_atomic){from, NULL, 2, PEER, ranges, 2, FI_UINT8, FI_BOR, out, 8},
			  FI_REMOTE_CQ_DATA));
	CU_ASSERT(expect(&a, out, 0).flags == (FI_ATOMIC | FI_WRITE) && expect(&b, NULL, 0).data == 8);
	CU_ASSERT(!memcmp(in, out, 1000) && !in[1000] && !memcmp(in + 5000, out + 1000, 3096));
	finish(mr);
}

/* On one host, the initiator then copies from the target's memory. */
void rma_reads_without_a_counter_at_the_target(void)
{
	char name[FI_NAME_MAX];
	struct fid_ep *target;
	struct fid_mr *mr;
	fi_addr_t addr;

	open_sides(make_hints(), 0);
	MUST(fi_endpoint(b.domain, b.info, &target, NULL));
	MUST(fi_ep_bind(target, &b.av->fid, 0));
	MUST(fi_ep_bind(target, &b.cq->fid, FI_TRANSMIT | FI_RECV));
	MUST(fi_enable(target));
	MUST(fi_getname(&target->fid, name, &(size_t){sizeof name}));
	CU_ASSERT_FATAL(fi_av_insert(a.av, name, 1, &addr, 0, NULL) == 1);
	MUST(fi_mr_reg(b.domain, out, LARGE, FI_REMOTE_READ, 0, 1, 0, &mr, NULL));
	for (size_t offset = 0; offset < 3; offset++) {
		POST(fi_read(a.ep, in, LARGE - offset, NULL, addr, offset, 1, in));
		expect(&a, in, 0);
		CU_ASSERT(!memcmp(in, out + offset, LARGE - offset));
	}
	POST(fi_read(a.ep, in, LARGE, NULL, addr, 1, 1, in));
	expect(&a, in, FI_EACCES);

	/* A region that closes during a read yields its old bytes, or an error. */
	POST(fi_read(a.ep, in, LARGE, NULL, addr, 0, 1, in));
	fi_cq_read(b.cq, NULL, 0);
	MUST(fi_close(&mr->fid));
	memset(out, 0, LARGE);
	while (is_quiet(&a))
		progress();
	CU_ASSERT(fi_cq_read(a.cq, NULL, 0) == -FI_EAVAIL || !memchr(in, 0, LARGE));
	MUST(fi_close(&target->fid));
	close_sides();
}
