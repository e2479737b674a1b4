/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares an encrypted stream on the NIC model with the cipher alone.
 */
#ifndef CIPHER_COST_H
#define CIPHER_COST_H

#define BULK_BYTES (1u << 20)
#define CHUNK_BYTES 1344u /* in a packet, at MTU 1500 */

/* Encrypts and decrypts the packets of count messages of BULK_BYTES. */
void cipher_alone(unsigned int count);
/* Prints the nanoseconds per packet of stream, without the model's, and of cipher_alone. Both count both ends. */
void cipher_print_times(void (*stream)(unsigned int count));

#endif
