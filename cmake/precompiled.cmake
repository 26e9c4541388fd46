# Four fifths of the time to compile a file go into headers of libraries, so each kind of file has them compiled once: pure
# folders, folders that await (Asio), and the tests of both. Headers of our own are never in it: a change would compile
# everything anew. What a file needs it still includes by itself.
set(PGDBA_STD_HEADERS <algorithm> <array> <charconv> <chrono> <cstdint> <cstdlib> <cstring> <deque> <expected> <filesystem> <functional>
  <map> <memory> <optional> <ranges> <set> <string> <string_view> <utility> <variant> <vector> <fmt/format.h>)
# Asio's own code is compiled once, in net/asio.cpp; whoever awaits a task must see the same choice.
set(PGDBA_ASIO_CHOICE BOOST_ASIO_SEPARATE_COMPILATION BOOST_ASIO_NO_DEPRECATED)
if(CMAKE_CXX_COMPILER_ID MATCHES "Clang")
  # Clang 16 keeps the address of a thread-local variable across co_await. A task that continues on another thread would then share
  # Asio's memory cache with the first one. With this definition, Asio calls pthread_getspecific() each time.
  list(APPEND PGDBA_ASIO_CHOICE BOOST_ASIO_DISABLE_THREAD_KEYWORD_EXTENSION)
endif()
# Optimizing the code of the tests takes longer than running it. The libraries under test keep their own options.
set(PGDBA_TEST_OPTIONS -O0 -U_FORTIFY_SOURCE)
file(WRITE ${PROJECT_BINARY_DIR}/precompiled.cpp "")

# pgdba_precompiled(TARGET pure|awaits|pure_test|awaits_test [OPTIMIZATION]). The headers are compiled in a target of their own with as few
# definitions as possible: g++ uses them only where all of those are defined as well, and the optimization level is the same.
function(pgdba_precompiled target kind)
  set(level ${ARGN})
  set(owner pgdba_headers_${kind}${level})
  if(NOT TARGET ${owner})
    add_library(${owner} OBJECT ${PROJECT_BINARY_DIR}/precompiled.cpp)
    target_link_libraries(${owner} PRIVATE pgdba_fmt)
    target_compile_options(${owner} PRIVATE ${level})
    set(headers ${PGDBA_STD_HEADERS})
    if(kind MATCHES "awaits")
      list(APPEND headers <boost/asio/awaitable.hpp>)
      target_link_libraries(${owner} PRIVATE Boost::headers)
      target_compile_definitions(${owner} PRIVATE ${PGDBA_ASIO_CHOICE})
    endif()
    if(kind MATCHES "test")
      list(APPEND headers <gtest/gtest.h>)
      target_link_libraries(${owner} PRIVATE GTest::gtest)
      target_compile_options(${owner} PRIVATE ${PGDBA_TEST_OPTIONS})
    endif()
    target_precompile_headers(${owner} PRIVATE ${headers})
  endif()
  target_precompile_headers(${target} REUSE_FROM ${owner})
  if(kind MATCHES "test")
    target_compile_options(${target} PRIVATE ${PGDBA_TEST_OPTIONS})
    pgdba_together(${target} 8)
  else()
    pgdba_together(${target} 48)
  endif()
endfunction()

# With CMAKE_UNITY_BUILD about `size` sources of a target are compiled as one, so that templates are instantiated once. The name of a file
# decides where it belongs, so that a new one moves no other; two files of a group cannot have the same name in `namespace {}`.
function(pgdba_together target size)
  get_target_property(sources ${target} SOURCES)
  list(LENGTH sources count)
  math(EXPR groups "(${count} + ${size} - 1) / ${size}")
  foreach(source ${sources})
    get_filename_component(name ${source} NAME)
    string(MD5 digest ${name})
    string(SUBSTRING ${digest} 0 7 digest)
    math(EXPR group "0x${digest} % ${groups}")
    if(target STREQUAL "pgdba_cli")
      file(STRINGS ${source} parses REGEX "^#include <CLI/")
      if(parses)  # CLI11 is compiled wherever it is included
        set(group 0)
      endif()
    endif()
    set_source_files_properties(${source} PROPERTIES UNITY_GROUP ${group})
  endforeach()
  set_target_properties(${target} PROPERTIES UNITY_BUILD_MODE GROUP)
endfunction()
