# SPDX-License-Identifier: Apache-2.0
# Rules on the sources, and on what comes out of the build. Labelled once: they are the same for every compiler.
function(weft_once name label)
  add_test(NAME ${name} COMMAND ${ARGN} WORKING_DIRECTORY "${PROJECT_SOURCE_DIR}")
  set_tests_properties(${name} PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "once;${label}")
endfunction()

# The rules whose findings depend on a tool's version.
set(versioned_rules flake8 header_alone javascript layout lua manuals mypy scripts spelling)
set(versioned_tools flake8 gcc tsc clang-format luacheck groff mypy shellcheck codespell)
foreach(rule tool IN ZIP_LISTS versioned_rules versioned_tools)
  set(guard_${rule} tests/lint/expected-version ${tool})
endforeach()
list(JOIN versioned_tools "," all_tools)

weft_once(lint_rules_refuse_bad_samples lint tests/lint/expected-version ${all_tools} tests/lint/run --self-test)
file(GLOB rules RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}/rules" CONFIGURE_DEPENDS rules/*)
# These take long and judge each file by itself, so only --full applies them to what has passed before.
set(slow_rules layout manuals scripts)
foreach(rule ${rules})
  if(rule IN_LIST slow_rules)
    weft_once(lint_${rule} lint ${guard_${rule}} tests/lint/run --changed ${rule})
    weft_once(lint_${rule}_full "lint;full" ${guard_${rule}} tests/lint/run ${rule})
  else()
    weft_once(lint_${rule} lint ${guard_${rule}} tests/lint/run ${rule})
  endif()
endforeach()
set(tidy tests/lint/expected-version clang-tidy-22 tests/lint/tidy ${PROJECT_BINARY_DIR})
weft_once(lint_tidy lint ${tidy} --changed)
weft_once(lint_tidy_full "lint;full" ${tidy})
set(analyze tests/lint/expected-version clang-tidy-22 tests/lint/analyze ${PROJECT_BINARY_DIR})
weft_once(lint_analyze lint ${analyze} --changed)
weft_once(lint_analyze_full "lint;full" ${analyze})
weft_once(lint_analyze_refuses_a_leak lint ${analyze} tests/lint/bad/analyze.c)
set_tests_properties(lint_analyze_refuses_a_leak PROPERTIES PASS_REGULAR_EXPRESSION "error: .*clang-analyzer-unix.Malloc")
weft_once(lint_exported_symbols lint tests/lint/symbols $<TARGET_FILE:weft>)
if(WEFT_LTO_ACTIVE AND CMAKE_C_COMPILER_ID STREQUAL "GNU")
  # gcc says nothing where it leaves that out, and all works, more slowly. Then the library names each of its sources.
  weft_once(lint_link_time_optimised lint bash -c "readelf -sW \"$0\" | awk '/ FILE .* worker.c$/ { exit 1 }'" $<TARGET_FILE:weft>)
endif()
# Seconds, about: the longest begin first, so that no core waits for them at the end.
set_tests_properties(lint_scripts PROPERTIES COST 60)
set_tests_properties(lint_manuals PROPERTIES COST 25)
set_tests_properties(lint_tidy lint_tidy_full lint_analyze lint_analyze_full PROPERTIES COST 200 TIMEOUT 1200)

# weft_wrong_include(LAYER RIGHT WRONG)
function(weft_wrong_include layer right wrong)
  weft_once(lint_${layer}_cannot_look_up lint tests/lint/wrong_include ${CMAKE_C_COMPILER}
            "$<TARGET_PROPERTY:${layer},INCLUDE_DIRECTORIES>" ${right} ${wrong})
endfunction()
weft_wrong_include(weft_base weft/errors.h weft/arena.h)
weft_wrong_include(weft_numa weft/arena.h weft/driver.h)
weft_wrong_include(weft_drivers weft/arena.h weft/node.h)
weft_wrong_include(weft_fabric weft/node.h weft/value.h)

# weft_private_include(TARGET RIGHT WRONG): what is private to a layer below is out of reach too.
function(weft_private_include target right wrong)
  weft_once(lint_${target}_sees_public_headers_only lint tests/lint/wrong_include ${CMAKE_C_COMPILER}
            "$<TARGET_PROPERTY:${target},INCLUDE_DIRECTORIES>" ${right} ${wrong})
endfunction()
weft_private_include(weft_numa weft/clock.h clock_private.h)
weft_private_include(weft_drivers weft/pool.h mem/pool_private.h)
weft_private_include(weft_fabric weft/driver.h shm/shm.h)
weft_private_include(weft_core_services weft/node.h node/node_private.h)
weft_private_include(weftd weft/value.h value/encoding.h)
weft_private_include(weft_cli weft/weft.h shm/shm.h)

weft_once(consumer consumer tests/consumer/run ${PROJECT_BINARY_DIR})
# MkDocs refuses a link to a page that the site lacks.
weft_once(site "lint;full" docs/tools/site ${PROJECT_BINARY_DIR}/site)
