/* SPDX-License-Identifier: Apache-2.0 */
/* Strangers knock here. */
int listener;
