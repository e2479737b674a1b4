# SPDX-License-Identifier: Apache-2.0
"""perf/publish: runs the benchmarks, reads their output, and fills the marked blocks of the pages."""
