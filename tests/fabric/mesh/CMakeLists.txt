# SPDX-License-Identifier: Apache-2.0
weft_unit_test(mesh_ut fabric LABELS sequential)
