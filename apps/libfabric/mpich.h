/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Workarounds for MPICH, which `weft mpi-env` turns on.
 */
#ifndef WFI_MPICH_H
#define WFI_MPICH_H

/* Call it when an endpoint opens. It does nothing in a process without MPICH's shared library. */
void wfi_mpich_configure(void);
/* Part of wfi_mpich_configure. Call it only once. */
void wfi_mpich_fix_windows(void);

#endif
