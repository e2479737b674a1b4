/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Settings that all RDMA drivers share: the device (WEFT_VERBS_DEVICE), the traffic class and PCIe ordering.
 */
#ifndef VERBS_WANTED_H
#define VERBS_WANTED_H

#include <infiniband/verbs.h>

/* NULL: any. */
const char *weft__verbs_wanted(void);
/* -WEFT_ENODEV if this machine has no device of that name, or only devices that are neither InfiniBand nor RoCE.
 * -WEFT_EINVAL for a bad WEFT_RDMA_RELAXED_ORDERING. */
int weft__verbs_check_wanted(void);
/* -WEFT_ENODEV if the device is neither InfiniBand nor RoCE. */
int weft__verbs_check_transport(struct ibv_device *device);
/* Inherits the host's PCIe ordering, and gets WEFT_RDMA_TRAFFIC_CLASS, or else the host's, or else -1. -WEFT_EINVAL. */
int weft__verbs_read_settings(int *traffic_class);
/*
 * The access flag for PCIe relaxed ordering, or 0 with WEFT_RDMA_RELAXED_ORDERING=no. Some CPUs, such as AMD EPYC, need it for full
 * DMA throughput, and it slows others down. It is safe because the drivers read data only after its completion, and never poll
 * memory. Kernels and NICs that lack it ignore the flag.
 */
unsigned int weft__verbs_ordering(void);

#endif
