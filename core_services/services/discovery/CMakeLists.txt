# SPDX-License-Identifier: Apache-2.0
# libweft-discovery.so. It needs only libcurl's headers, and loads the library when a source uses HTTP.
pkg_check_modules(DISCOVERY REQUIRED IMPORTED_TARGET GLOBAL jansson)
pkg_check_modules(DISCOVERY_CURL QUIET libcurl>=7.66)
add_library(weft_discovery_objects OBJECT catalog_json.c chain.c consul.c discovery.c dns.c dns_answer.c etcd.c etcd_json.c
            finder.c kubernetes.c lookup.c servers.c source.c static.c)
if(DISCOVERY_CURL_FOUND)
  target_sources(weft_discovery_objects PRIVATE http.c libcurl.c)
  target_include_directories(weft_discovery_objects SYSTEM PRIVATE ${DISCOVERY_CURL_INCLUDE_DIRS})
else()
  target_sources(weft_discovery_objects PRIVATE http_absent.c)
  message(STATUS "weft: building without discovery through etcd, Consul and Kubernetes. "
                 "For it, install libcurl 7.66 or later: libcurl4-openssl-dev")
endif()
target_include_directories(weft_discovery_objects PRIVATE .. ../../store ../../include)
set_property(TARGET PkgConfig::DISCOVERY APPEND PROPERTY INTERFACE_LINK_LIBRARIES resolv ${CMAKE_DL_LIBS})
target_link_libraries(weft_discovery_objects PRIVATE weft_progress weft_drivers weft_numa weft_base PkgConfig::DISCOVERY Threads::Threads)
