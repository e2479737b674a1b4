/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The arithmetic of fi_atomic(3). The domain's lock makes it atomic.
 */
#include "wire.h"

#include <string.h>

/* Each group is a list of cases that update t (the target) from v (the operand) and c (the value to compare with). */
#define CASE(operation, value) \
	case operation:        \
		t = (value);   \
		break;
#define COMMON                         \
	CASE(FI_LOR, t || v)           \
	CASE(FI_LAND, t &&v)           \
	CASE(FI_LXOR, !t != !v)        \
	CASE(FI_ATOMIC_WRITE, v)       \
	CASE(FI_CSWAP, c == t ? v : t) \
	CASE(FI_CSWAP_NE, c != t ? v : t)
#define ORDERED                           \
	CASE(FI_MIN, v < t ? v : t)       \
	CASE(FI_MAX, v > t ? v : t)       \
	CASE(FI_CSWAP_LE, c <= t ? v : t) \
	CASE(FI_CSWAP_LT, c < t ? v : t)  \
	CASE(FI_CSWAP_GE, c >= t ? v : t) \
	CASE(FI_CSWAP_GT, c > t ? v : t)
#define COMPLEX COMMON CASE(FI_SUM, t + v) CASE(FI_PROD, (t) * (v))
#define REAL COMPLEX ORDERED
/* Sums and products wrap around, also for signed types. */
#define INTEGER                                                                                  \
	COMMON ORDERED CASE(FI_BOR, t | v) CASE(FI_BAND, (t) & (v)) CASE(FI_BXOR, t ^ v)         \
		CASE(FI_MSWAP, (v & c) | (t & ~c)) CASE(FI_SUM, (__uint128_t)t + (__uint128_t)v) \
			CASE(FI_PROD, (__uint128_t)t *(__uint128_t)v)

#define INTEGER_OPERATIONS ((1u << FI_ATOMIC_OP_LAST) - 1)
#define REAL_OPERATIONS (INTEGER_OPERATIONS & ~(1u << FI_BOR | 1u << FI_BAND | 1u << FI_BXOR | 1u << FI_MSWAP))
#define COMPLEX_OPERATIONS                                                                                             \
	(REAL_OPERATIONS & ~(1u << FI_MIN | 1u << FI_MAX | 1u << FI_CSWAP_LE | 1u << FI_CSWAP_LT | 1u << FI_CSWAP_GE | \
			     1u << FI_CSWAP_GT))

#define DATATYPES(X)                                   \
	X(FI_INT8, int8_t, INTEGER)                    \
	X(FI_UINT8, uint8_t, INTEGER)                  \
	X(FI_INT16, int16_t, INTEGER)                  \
	X(FI_UINT16, uint16_t, INTEGER)                \
	X(FI_INT32, int32_t, INTEGER)                  \
	X(FI_UINT32, uint32_t, INTEGER)                \
	X(FI_INT64, int64_t, INTEGER)                  \
	X(FI_UINT64, uint64_t, INTEGER)                \
	X(FI_INT128, __int128_t, INTEGER)              \
	X(FI_UINT128, __uint128_t, INTEGER)            \
	X(FI_FLOAT, float, REAL)                       \
	X(FI_DOUBLE, double, REAL)                     \
	X(FI_LONG_DOUBLE, long double, REAL)           \
	X(FI_FLOAT_COMPLEX, float _Complex, COMPLEX)   \
	X(FI_DOUBLE_COMPLEX, double _Complex, COMPLEX) \
	X(FI_LONG_DOUBLE_COMPLEX, long double _Complex, COMPLEX)

#define DEFINE(name, type, cases)                                                                                \
	static void apply_##name(unsigned int operation, void *target, const void *operand, const void *compare) \
	{                                                                                                        \
		type t, v, c;                                                                                    \
                                                                                                                 \
		memcpy(&t, target, sizeof t);                                                                    \
		memcpy(&v, operand, sizeof v);                                                                   \
		memcpy(&c, compare, sizeof c);                                                                   \
		switch (operation) {                                                                             \
			cases                                                                                    \
		}                                                                                                \
		memcpy(target, &t, sizeof t);                                                                    \
	}
DATATYPES(DEFINE)

#define ROW(name, type, cases) [name] = {sizeof(type), cases##_OPERATIONS, apply_##name},
static const struct {
	size_t size;
	unsigned int operations;
	void (*apply)(unsigned int operation, void *target, const void *operand, const void *compare);
} datatypes[] = {DATATYPES(ROW)};

size_t wfi_atomic_size(unsigned int datatype, unsigned int operation)
{
	if (datatype >= sizeof datatypes / sizeof *datatypes || operation >= FI_ATOMIC_OP_LAST)
		return 0;
	return datatypes[datatype].operations >> operation & 1 ? datatypes[datatype].size : 0;
}

unsigned int wfi_atomic_operands(unsigned int operation)
{
	return operation == FI_ATOMIC_READ ? 0 : operation >= FI_CSWAP ? 2 : 1;
}

void wfi_atomic_apply(unsigned int datatype, unsigned int operation, void *target, const void *operand,
		      const void *compare, size_t len_bytes)
{
	if (operation == FI_ATOMIC_READ)
		return;
	if (wfi_atomic_operands(operation) == 1)
		compare = operand;
	for (size_t at = 0; at < len_bytes; at += datatypes[datatype].size)
		datatypes[datatype].apply(operation, (char *)target + at, (const char *)operand + at,
					  (const char *)compare + at);
}
