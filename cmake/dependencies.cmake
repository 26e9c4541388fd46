# tools/setup installs these libraries. Servers have an older libstdc++ than GCC 16's, so the program carries its own, and with it every C++
# library: a shared one would load a second libstdc++. fmt and spdlog are then header-only, because Debian has no static ones.
option(PGDBA_STATIC "Link every library statically except glibc, OpenSSL and libpq" OFF)
option(PGDBA_PORTABLE "With PGDBA_STATIC: a program for glibc 2.34 and later" OFF)

find_package(OpenSSL REQUIRED COMPONENTS Crypto SSL)
find_package(fmt REQUIRED)
if(NOT PGDBA_PURE_ONLY)
  find_package(Threads REQUIRED)
  find_package(PostgreSQL REQUIRED)
  find_package(spdlog REQUIRED)
  find_package(CLI11 REQUIRED)
  # Abseil's shared libraries are renamed with each release, so Debian's static ones are linked. conda-forge has only shared ones.
  add_library(pgdba_absl_time INTERFACE)
  target_compile_options(pgdba_absl_time INTERFACE -Wno-cpp)  # Debian's version includes <ciso646>, which C++20 removed
  foreach(part time time_zone int128)
    find_library(PGDBA_ABSL_${part} NAMES libabsl_${part}.a absl_${part} REQUIRED)
    target_link_libraries(pgdba_absl_time INTERFACE ${PGDBA_ABSL_${part}})
  endforeach()
endif()

add_library(pgdba_fmt INTERFACE)
add_library(pgdba_spdlog INTERFACE)
if(PGDBA_STATIC AND NOT DEFINED ENV{PGDBA_CONDA})  # conda-forge brings its own shared libraries
  set(Boost_USE_STATIC_LIBS ON)
  set(PGDBA_UTF8PROC -l:libutf8proc.a)
  set(PGDBA_YAML -l:libyaml-cpp.a)
  target_link_libraries(pgdba_fmt INTERFACE fmt::fmt-header-only)
  target_compile_definitions(pgdba_spdlog INTERFACE SPDLOG_FMT_EXTERNAL)  # its header-only target would link libfmt
  set(CMAKE_SKIP_RPATH ON)
  add_link_options(-static-libstdc++ -static-libgcc LINKER:-z,relro,-z,now)
  if(CMAKE_SYSTEM_PROCESSOR STREQUAL "aarch64")
    add_link_options(LINKER:-z,max-page-size=65536)  # some kernels use pages of 64 kB
  endif()
else()
  find_library(PGDBA_UTF8PROC utf8proc REQUIRED)
  find_library(PGDBA_YAML yaml-cpp REQUIRED)
  target_link_libraries(pgdba_fmt INTERFACE fmt::fmt)
  target_link_libraries(pgdba_spdlog INTERFACE spdlog::spdlog)
endif()
find_package(Boost 1.81 REQUIRED CONFIG COMPONENTS json)
