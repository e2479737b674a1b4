# SPDX-License-Identifier: Apache-2.0
"""Benchmarks of topics, recordings and the cache."""
