# SPDX-License-Identifier: Apache-2.0
"""The parts of the fault-injection suite (docs/internals/testing.md)."""
