/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that the hash is the one of devices, and that there is a port for each worker.
 */
#include "dpdk/steer.h"
#include "suite.h"

#include <CUnit/Basic.h>

/* From Microsoft's "Verifying the RSS hash calculation". */
static void the_hash_is_that_of_devices(void)
{
	static const struct {
		struct frame_end from, to;
		uint32_t hash;
	} cases[] = {
		{{.host = {4, {66, 9, 149, 187}}, .port = 2794},
		 {.host = {4, {161, 142, 100, 80}}, .port = 1766},
		 0x51ccc178},
		{{.host = {4, {199, 92, 111, 2}}, .port = 14230},
		 {.host = {4, {65, 69, 140, 83}}, .port = 4739},
		 0xc626b0ea},
		{{.host = {6, {0x3f, 0xfe, 0x25, 0x01, 0x02, 0x00, 0x1f, 0xff, [15] = 7}}, .port = 2794},
		 {.host = {6, {0x3f, 0xfe, 0x25, 0x01, 0x02, 0x00, 0x00, 0x03, [15] = 1}}, .port = 1766},
		 0x40207d3d},
	};

	for (unsigned int i = 0; i < sizeof cases / sizeof *cases; i++)
		CU_ASSERT_EQUAL(weft__steer_hash(&cases[i].from, &cases[i].to), cases[i].hash);
}

static void each_worker_of_any_host_can_be_chosen(void)
{
	uint32_t most = 0;

	for (unsigned int i = 0; i < 500; i++) {
		uint8_t version = i % 2 ? 4 : 6;
		struct frame_end from = {.host = {version, {10, 9, (uint8_t)(i * 7), (uint8_t)i}}, .port = 7000};
		struct frame_end to = {.host = {version, {10, 9, (uint8_t)i, (uint8_t)(i * 3)}},
				       .port = (uint16_t)(i * 131)};

		for (unsigned int bucket = 0; bucket < STEER_BUCKETS; bucket++) {
			from.port = weft__steer_port(&from, &to, bucket, 0);
			if (weft__steer_hash(&from, &to) % STEER_BUCKETS != bucket)
				CU_FAIL_FATAL("another worker's");
			most = from.port > most ? from.port : most;
		}
	}
	/* So that choosing is quick. */
	CU_ASSERT_TRUE(most < 49152 + 128);
}

static void each_flow_has_its_own_port_for_a_worker(void)
{
	struct frame_end from = {.host = {4, {10, 9, 0, 1}}}, to = {.host = {4, {10, 9, 1, 1}}, .port = 7000};

	for (unsigned int flow = 0; flow <= STEER_FLOWS; flow++) {
		uint16_t port = weft__steer_port(&from, &to, 5, flow);

		CU_ASSERT_TRUE(port > from.port);
		from.port = port;
		CU_ASSERT_EQUAL(weft__steer_hash(&from, &to) % STEER_BUCKETS, 5);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_hash_is_that_of_devices),
		SUITE_CASE(each_worker_of_any_host_can_be_chosen),
		SUITE_CASE(each_flow_has_its_own_port_for_a_worker),
	};

	return suite_main("steering", cases, SUITE_COUNT(cases), argc, argv);
}
