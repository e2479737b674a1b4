# SPDX-License-Identifier: Apache-2.0
"""Benchmarks of MPI and parallel jobs."""
