# SPDX-License-Identifier: Apache-2.0
"""The commands of version 0.3.0, on top of the current benchmarks."""
