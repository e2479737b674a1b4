# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE heap.c index.c region.c trie.c view.c)
