# SPDX-License-Identifier: Apache-2.0
"""perf/cluster: what users get with the shipped settings, beside other systems that do the same work."""
