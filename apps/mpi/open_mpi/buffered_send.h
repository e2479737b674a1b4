/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a restarted request from MPI_Bsend_init send the buffer's new contents.
 */
#ifndef WOMPI_BUFFERED_SEND_H
#define WOMPI_BUFFERED_SEND_H

/* Call it during MPI_Init, once the pml has been selected. Further calls do nothing. */
void wompi_fix_buffered_sends(void);

#endif
