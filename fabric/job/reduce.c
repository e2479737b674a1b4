/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The operations of weft_job_allreduce, for each type.
 */
#include "job/job_private.h"

#define REDUCER(name, type, expression)                                                   \
	static void name(void *result, const void *left, const void *right, size_t count) \
	{                                                                                 \
		for (size_t i = 0; i < count; i++) {                                      \
			type a = ((const type *)left)[i], b = ((const type *)right)[i];   \
                                                                                          \
			((type *)result)[i] = (expression);                               \
		}                                                                         \
	}

/* Signed integers are added and multiplied as unsigned ones, whose overflow is defined. */
#define REDUCERS(name, type, arithmetic_type)             \
	REDUCER(sum_##name, arithmetic_type, a + b)       \
	REDUCER(product_##name, arithmetic_type, (a * b)) \
	REDUCER(min_##name, type, b < a ? b : a)          \
	REDUCER(max_##name, type, b > a ? b : a)

REDUCERS(int32, int32_t, uint32_t)
REDUCERS(uint32, uint32_t, uint32_t)
REDUCERS(int64, int64_t, uint64_t)
REDUCERS(uint64, uint64_t, uint64_t)
REDUCERS(float, float, float)
REDUCERS(double, double, double)

static const struct {
	size_t element_bytes;
	job_reduce_fn *ops[WEFT_JOB_MAX + 1];
} types[] = {
	[WEFT_JOB_INT32] = {sizeof(int32_t), {sum_int32, product_int32, min_int32, max_int32}},
	[WEFT_JOB_UINT32] = {sizeof(uint32_t), {sum_uint32, product_uint32, min_uint32, max_uint32}},
	[WEFT_JOB_INT64] = {sizeof(int64_t), {sum_int64, product_int64, min_int64, max_int64}},
	[WEFT_JOB_UINT64] = {sizeof(uint64_t), {sum_uint64, product_uint64, min_uint64, max_uint64}},
	[WEFT_JOB_FLOAT] = {sizeof(float), {sum_float, product_float, min_float, max_float}},
	[WEFT_JOB_DOUBLE] = {sizeof(double), {sum_double, product_double, min_double, max_double}},
};

job_reduce_fn *weft__job_reducer(enum weft_job_type type, enum weft_job_op op, size_t *element_bytes)
{
	if ((unsigned int)type > WEFT_JOB_DOUBLE || (unsigned int)op > WEFT_JOB_MAX)
		return NULL;
	*element_bytes = types[type].element_bytes;
	return types[type].ops[op];
}
