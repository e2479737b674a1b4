# SPDX-License-Identifier: Apache-2.0
# A conda environment in which weft builds without root; see docs/operate/platforms.md.
name: weft
channels:
  - conda-forge
dependencies:
  - gcc_linux-64>=16
  - gxx_linux-64>=16
  - sysroot_linux-64=2.34
  - cmake>=4.4
  - ninja
  - pkg-config
  - libhwloc>=2.4
  - libnuma
  - jansson>=2.13
  - liburing>=2.1
  - openssl>=3.0,<4
  - protobuf-c
  - yaml
  - libxml2-devel  # for the pkg-config file of hwloc
  - zlib  # and for that of libcurl
  # Each of these adds an optional feature.
  - libcurl
  - libfabric=1.22.0=*_0  # this build includes the headers
  - libmicrohttpd
  - rdma-core>=32
