# SPDX-License-Identifier: Apache-2.0
# libweft-discovery.so: apart from the rest, since libcurl brings dozens of libraries with it.
pkg_check_modules(DISCOVERY REQUIRED IMPORTED_TARGET GLOBAL libcurl>=7.87 jansson)
add_library(weft_discovery_objects OBJECT chain.c discovery.c dns.c dns_answer.c etcd.c etcd_json.c finder.c http.c lookup.c
            source.c static.c)
target_include_directories(weft_discovery_objects PRIVATE .. ../include)
set_property(TARGET PkgConfig::DISCOVERY APPEND PROPERTY INTERFACE_LINK_LIBRARIES resolv)
target_link_libraries(weft_discovery_objects PRIVATE weft_drivers weft_numa weft_base PkgConfig::DISCOVERY Threads::Threads)
