# SPDX-License-Identifier: Apache-2.0
# Parallel jobs: libweft-job.so. libpmix is loaded at run time, so only its header is needed here.
add_library(weft_job_objects OBJECT bootstrap.c collectives.c group.c group_link.c group_receive.c job.c launcher.c network.c
            peers.c pmi1.c pmix.c progress.c linear.c reduce.c requests.c ring.c slurm.c transfer.c tree.c)
# The reductions ask to be vectorized. Clang warns where it cannot do that, as under a sanitizer.
set_source_files_properties(reduce.c PROPERTIES COMPILE_OPTIONS
                            "-fopenmp-simd;-fno-trapping-math;$<$<C_COMPILER_ID:Clang>:-Wno-pass-failed>")
target_sources(weft_job_objects PUBLIC FILE_SET public_headers TYPE HEADERS BASE_DIRS "${PROJECT_SOURCE_DIR}/fabric/include"
               FILES "${PROJECT_SOURCE_DIR}/fabric/include/weft/job.h")
target_include_directories(weft_job_objects PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
target_link_libraries(weft_job_objects PUBLIC weft_host weft_local_socket weft_progress weft_fabric weft_drivers weft_numa weft_base)

pkg_check_modules(PMIX QUIET pmix>=3.2)
if(PMIX_FOUND)
  target_include_directories(weft_job_objects SYSTEM PRIVATE ${PMIX_INCLUDE_DIRS})
  target_compile_definitions(weft_job_objects PRIVATE WEFT_HAVE_PMIX)
else()
  message(STATUS "weft: building libweft-job without PMIx. For it, install: libpmix-dev (>= 3.2)")
endif()
