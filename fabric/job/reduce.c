/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations of reductions, for each type. The 16-bit types are computed as floats, and rounded to the nearest even value.
 */
#include "job/job_private.h"

#define FLOAT_INFINITY 0x7f800000u
#define FLOAT16_INFINITY 0x7c00u
#define FLOAT16_NAN 0x7e00u
#define FLOAT16_MIN_NORMAL 0x400u
#define BIAS_DIFFERENCE ((127u - 15u) << 23) /* between the exponents of float and float16 */

union float_bits {
	float value;
	uint32_t bits;
};

static inline float float_of(uint32_t bits)
{
	return (union float_bits){.bits = bits}.value;
}

static inline uint32_t bits_of(float value)
{
	return (union float_bits){.value = value}.bits;
}

static inline uint32_t shift_and_round(uint32_t bits, unsigned int shift)
{
	return (bits + (1u << (shift - 1)) - 1 + (bits >> shift & 1)) >> shift;
}

static inline float from_bfloat16(uint32_t half)
{
	return float_of(half << 16);
}

/* A NaN survives the rounding, because one that comes from bfloat16 operands has no low bits. */
static inline uint16_t to_bfloat16(float value)
{
	return (uint16_t)shift_and_round(bits_of(value), 16);
}

static inline float from_float16(uint32_t half)
{
	uint32_t magnitude = half & 0x7fff, subnormal = bits_of((float)(int32_t)magnitude * 0x1p-24f);
	uint32_t bits = magnitude < FLOAT16_MIN_NORMAL ? subnormal : (magnitude << 13) + BIAS_DIFFERENCE;

	return float_of(bits | (magnitude >= FLOAT16_INFINITY ? FLOAT_INFINITY : 0) | (half & 0x8000) << 16);
}

static inline uint16_t to_float16(float value)
{
	uint32_t magnitude = bits_of(value) & 0x7fffffff;
	/* The last place of 0.5 is that of a subnormal float16, so the addition does the rounding. */
	uint32_t subnormal = bits_of(float_of(magnitude) + 0.5f) - bits_of(0.5f);
	uint32_t half = magnitude < bits_of(0x1p-14f) ? subnormal : shift_and_round(magnitude - BIAS_DIFFERENCE, 13);

	half = half < FLOAT16_INFINITY ? half : FLOAT16_INFINITY;
	return (uint16_t)(half | (magnitude > FLOAT_INFINITY ? FLOAT16_NAN : 0) | (bits_of(value) >> 16 & 0x8000));
}

/* The pragma lets the loop be vectorized although result may be an operand. */
#define REDUCER(name, type, expression)                                                   \
	static void name(void *result, const void *left, const void *right, size_t count) \
	{                                                                                 \
		_Pragma("omp simd") for (size_t i = 0; i < count; i++)                    \
		{                                                                         \
			type a = ((const type *)left)[i], b = ((const type *)right)[i];   \
                                                                                          \
			((type *)result)[i] = (type)(expression);                         \
		}                                                                         \
	}

#define ARITHMETIC(name, type, load, store)                     \
	REDUCER(sum_##name, type, store(load(a) + load(b)))     \
	REDUCER(product_##name, type, store(load(a) * load(b))) \
	REDUCER(min_##name, type, load(b) < load(a) ? b : a)    \
	REDUCER(max_##name, type, load(b) > load(a) ? b : a)

/* Signed integers are added and multiplied as unsigned ones, whose overflow is defined. */
#define INTEGERS(bits)                                       \
	ARITHMETIC(uint##bits, uint##bits##_t, , )           \
	REDUCER(min_int##bits, int##bits##_t, b < a ? b : a) \
	REDUCER(max_int##bits, int##bits##_t, b > a ? b : a) \
	REDUCER(and_##bits, uint##bits##_t, (a & b))         \
	REDUCER(or_##bits, uint##bits##_t, a | b)            \
	REDUCER(xor_##bits, uint##bits##_t, a ^ b)

INTEGERS(8)
INTEGERS(32)
INTEGERS(64)
ARITHMETIC(float, float, , )
ARITHMETIC(double, double, , )
ARITHMETIC(float16, uint16_t, from_float16, to_float16)
ARITHMETIC(bfloat16, uint16_t, from_bfloat16, to_bfloat16)

static const struct {
	size_t element_bytes;
	job_reduce_fn *ops[WEFT_JOB_BXOR + 1];
} types[] = {
	[WEFT_JOB_INT8] = {1, {sum_uint8, product_uint8, min_int8, max_int8, and_8, or_8, xor_8}},
	[WEFT_JOB_UINT8] = {1, {sum_uint8, product_uint8, min_uint8, max_uint8, and_8, or_8, xor_8}},
	[WEFT_JOB_INT32] = {4, {sum_uint32, product_uint32, min_int32, max_int32, and_32, or_32, xor_32}},
	[WEFT_JOB_UINT32] = {4, {sum_uint32, product_uint32, min_uint32, max_uint32, and_32, or_32, xor_32}},
	[WEFT_JOB_INT64] = {8, {sum_uint64, product_uint64, min_int64, max_int64, and_64, or_64, xor_64}},
	[WEFT_JOB_UINT64] = {8, {sum_uint64, product_uint64, min_uint64, max_uint64, and_64, or_64, xor_64}},
	[WEFT_JOB_FLOAT16] = {2, {sum_float16, product_float16, min_float16, max_float16}},
	[WEFT_JOB_BFLOAT16] = {2, {sum_bfloat16, product_bfloat16, min_bfloat16, max_bfloat16}},
	[WEFT_JOB_FLOAT] = {4, {sum_float, product_float, min_float, max_float}},
	[WEFT_JOB_DOUBLE] = {8, {sum_double, product_double, min_double, max_double}},
};

job_reduce_fn *weft__job_reducer(enum weft_job_type type, enum weft_job_op op, size_t *element_bytes)
{
	if ((unsigned int)type > WEFT_JOB_BFLOAT16 || (unsigned int)op > WEFT_JOB_BXOR || !types[type].ops[op]) {
		weft_set_error(WEFT_EINVAL, "there is no reduction with type %d and operation %d", (int)type, (int)op);
		return NULL;
	}
	*element_bytes = types[type].element_bytes;
	return types[type].ops[op];
}
