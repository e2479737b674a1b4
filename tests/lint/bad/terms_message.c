/* SPDX-License-Identifier: Apache-2.0 */
const char *message = "there is no such card";
