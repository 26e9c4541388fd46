# The cross compiler can be one release older; see tools/toolchain.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16 AND NOT CMAKE_CROSSCOMPILING)
  message(FATAL_ERROR "pgdba needs GCC 16 or later, but ${CMAKE_CXX_COMPILER} is ${CMAKE_CXX_COMPILER_VERSION}. Run: make clean build")
endif()

# Warnings and hardening, the same for every target.
add_compile_options(-Wall -Wextra -Wshadow -Wconversion -Wnon-virtual-dtor)
option(PGDBA_WERROR "Warnings are errors" ON)
if(PGDBA_WERROR)
  add_compile_options(-Werror)
endif()
# In every build, so that a test fails in the inner loop where users would lose a process.
add_compile_definitions(_GLIBCXX_ASSERTIONS)
if(CMAKE_BUILD_TYPE STREQUAL "Release" OR CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
  add_compile_options(-fstack-protector-strong)
  add_compile_definitions(_FORTIFY_SOURCE=2)
endif()
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # g++ reports these inside libstdc++ (strings whose size it does not know) and Boost (coroutine frames), without cause;
  # clang and the sanitizers look for the same mistakes.
  add_compile_options(-Wno-maybe-uninitialized -Wno-restrict -Wno-dangling-pointer -Wno-mismatched-new-delete
    -Wno-array-bounds -Wno-stringop-overflow -Wno-stringop-overread)
endif()
if(CMAKE_UNITY_BUILD AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  # Where several sources are compiled as one, g++ takes each of them for a header, and what is local to one for global.
  add_compile_options(-Wno-subobject-linkage -Wno-shadow)
  # Its garbage collector takes much of the time of so large a unit. Where there is memory for each core it starts later.
  cmake_host_system_information(RESULT machine QUERY TOTAL_PHYSICAL_MEMORY NUMBER_OF_LOGICAL_CORES)
  list(JOIN machine " / " megabytes_a_core)
  math(EXPR megabytes_a_core "${megabytes_a_core}")
  if(megabytes_a_core GREATER 3500)
    add_compile_options(--param=ggc-min-heapsize=2000000)
  endif()
elseif(CMAKE_UNITY_BUILD)
  add_compile_options(-Wno-shadow)
endif()

set(PGDBA_SANITIZE "" CACHE STRING "address, thread, fuzzer or empty")
if(PGDBA_SANITIZE STREQUAL "address")
  add_compile_options(-fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer)
  add_link_options(-fsanitize=address,undefined)
elseif(PGDBA_SANITIZE STREQUAL "thread")
  add_compile_options(-fsanitize=thread -fno-omit-frame-pointer)
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    add_compile_options(-Wno-tsan)  # Asio's fences, which g++ does not instrument: nothing of ours relies on a fence alone
  endif()
  add_link_options(-fsanitize=thread)
elseif(PGDBA_SANITIZE STREQUAL "fuzzer")
  add_compile_options(-fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer)
  add_link_options(-fsanitize=address,undefined)
endif()

find_program(PGDBA_CCACHE ccache)
if(PGDBA_CCACHE)
  set(CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_COMMAND} -E env CCACHE_BASEDIR=${PROJECT_SOURCE_DIR} CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
    CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime ${PGDBA_CCACHE})
endif()
