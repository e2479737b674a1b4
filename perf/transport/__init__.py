# SPDX-License-Identifier: Apache-2.0
"""Benchmarks of the transport alone, without weftd."""
