# SPDX-License-Identifier: Apache-2.0
# The services of weftd and their runtime. The library is not installed, and uses only the public functions of the other libraries.
# If a service's folder also holds an installed library, its part in weftd is the subfolder daemon/.
add_library(weft_daemon STATIC)
foreach(folder runtime access adaptive cache crdt/daemon enrollment events/daemon members perf queries queries/overview topics)
  file(GLOB sources CONFIGURE_DEPENDS "../${folder}/*.c")
  target_sources(weft_daemon PRIVATE ${sources})
endforeach()
target_include_directories(weft_daemon PUBLIC ..)
target_link_libraries(weft_daemon PUBLIC weft::weft weft::cache weft::control weft::telemetry weft::coordination weft_adaptive
                      weft_progress weft_secure_files PkgConfig::TELEMETRY m)
