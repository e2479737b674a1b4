/* SPDX-License-Identifier: Apache-2.0 */
int lost_parcel_total;
