# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE value.c encoding.c build.c flaw.c scalar.c base64.c rule.c fit.c schema.c
               items.c source.c events.c node.c reader.c line.c load.c writer.c tree.c)
