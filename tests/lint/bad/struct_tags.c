/* SPDX-License-Identifier: Apache-2.0 */
struct twice {
	int a;
};

static const struct twice {
	int b;
} other;
