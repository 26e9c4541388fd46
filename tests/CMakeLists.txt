# tests/unit/<folder>/*.cpp becomes one test program unit_<folder> that links that folder only.
find_package(GTest REQUIRED)
include(GoogleTest)
set(PGDBA_TEST_DATA ${CMAKE_CURRENT_SOURCE_DIR})

foreach(folder base model wire conf ha pool doctor guardian os net dcs pg agent pooler backup client deploy ops cli sim)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS unit/${folder}/*.cpp)
  if(DEFINED ENV{PGDBA_CONDA})  # see runner/conda.py
    list(FILTER sources EXCLUDE REGEX "/call_finder_test.cpp$")
  endif()
  if(sources AND TARGET pgdba_${folder})
    add_executable(unit_${folder} ${sources})
    target_link_libraries(unit_${folder} PRIVATE pgdba_${folder} GTest::gtest GTest::gtest_main)
    if(folder STREQUAL "pg")  # its servers run under the real guardian
      target_link_libraries(unit_${folder} PRIVATE pgdba_guardian)
    endif()
    if(folder STREQUAL "pool" AND NOT DEFINED ENV{PGDBA_CONDA})  # PostgreSQL's parser is the oracle for the SQL scanner
      find_library(PG_QUERY_LIBRARY pg_query REQUIRED)
      find_file(PG_QUERY_PROTO pg_query/pg_query.proto REQUIRED)
      target_link_libraries(unit_${folder} PRIVATE ${PG_QUERY_LIBRARY})
      target_compile_definitions(unit_${folder} PRIVATE PG_QUERY_PROTO="${PG_QUERY_PROTO}")
    endif()
    if(folder STREQUAL "sim")  # optimized: the simulator would otherwise be linked with the tests' slow template instances
      pgdba_precompiled(unit_${folder} pure)
      pgdba_together(unit_${folder} 8)
    elseif(folder IN_LIST PGDBA_PURE OR folder MATCHES "^(guardian|os)$")
      pgdba_precompiled(unit_${folder} pure_test)
    else()
      pgdba_precompiled(unit_${folder} awaits_test)
    endif()
    target_include_directories(unit_${folder} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
    target_compile_definitions(unit_${folder} PRIVATE PGDBA_TESTS_DIR="${CMAKE_CURRENT_SOURCE_DIR}")
    # PqTest.* share one PostgreSQL, so they run as one test. Those that start several servers, seconds each, are left out
    # of the inner loop.
    set(slow "Cluster.*:StartSettingsLive.*:Primary.*:Wal.*")
    gtest_discover_tests(unit_${folder} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60 TEST_FILTER "-PqTest.*:${slow}" PROPERTIES TIMEOUT 300 LABELS ${folder})
    if(folder STREQUAL "pg")
      gtest_discover_tests(unit_${folder} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60 TEST_FILTER "${slow}" TEST_LIST unit_pg_SLOW PROPERTIES TIMEOUT 300 LABELS slow)
    endif()
  endif()
endforeach()

if(TARGET unit_net)
  add_test(NAME PqTest COMMAND unit_net --gtest_filter=PqTest.*)
  set_tests_properties(PqTest PROPERTIES TIMEOUT 300)
endif()

add_test(NAME includes COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/includes_test.py ${PROJECT_SOURCE_DIR})
add_test(NAME names COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/names_test.py ${PROJECT_SOURCE_DIR})
add_test(NAME states COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/states_test.py ${PROJECT_SOURCE_DIR})

# What wire/ writes, read by the code of Debian's Patroni.
if(TARGET pgdba_wire AND NOT DEFINED ENV{PGDBA_CONDA})
  add_executable(wire_samples peers/wire_samples.cpp)
  target_link_libraries(wire_samples PRIVATE pgdba_wire)
  add_test(NAME patroni_reads_ours COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/peers/patroni_reads_ours.py $<TARGET_FILE:wire_samples>)
  set_tests_properties(patroni_reads_ours PROPERTIES TIMEOUT 60)
endif()
