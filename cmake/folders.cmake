set(PGDBA_PURE base model wire conf ha pool doctor)
# These folders spend their time waiting for other programs. Without the full optimizer they compile in two thirds of the time.
set(PGDBA_WAITING agent backup cli client conf dcs deploy doctor net ops os pg upgrade)

# pgdba_folder(NAME [MAY folder...] [USES library...]): src/NAME as the static library pgdba_NAME,
# which links the folders it may include and the libraries it uses, and nothing else.
function(pgdba_folder name)
  cmake_parse_arguments(FOLDER "" "" "MAY;USES" ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/src/${name}/*.cpp)
  list(TRANSFORM FOLDER_MAY PREPEND pgdba_)
  set(target pgdba_${name})
  if(sources)
    add_library(${target} STATIC ${sources})
    target_include_directories(${target} PUBLIC ${PROJECT_SOURCE_DIR}/src)
    target_link_libraries(${target} PUBLIC ${FOLDER_MAY} fmt::fmt tl::expected PRIVATE ${FOLDER_USES})
    if(name IN_LIST PGDBA_WAITING AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
      target_compile_options(${target} PRIVATE -Og)
    endif()
    if(name IN_LIST PGDBA_PURE OR name MATCHES "^(guardian|os)$")
      pgdba_precompiled(${target} pure)
    else()
      pgdba_precompiled(${target} awaits)
    endif()
  else()
    add_library(${target} INTERFACE)
    target_include_directories(${target} INTERFACE ${PROJECT_SOURCE_DIR}/src)
    target_link_libraries(${target} INTERFACE ${FOLDER_MAY} fmt::fmt tl::expected)
  endif()
endfunction()

# pgdba_pages(TARGET FOLDER): the files of that folder as a source of the target (cmake/pages.cmake).
function(pgdba_pages target folder)
  set(made ${PROJECT_BINARY_DIR}/${target}_pages.cpp)
  set(script ${PROJECT_SOURCE_DIR}/cmake/pages.cmake)
  file(GLOB pages CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/${folder}/*)
  # The chart library, from Debian's package node-d3-shape, which needs no Node.js.
  find_file(PGDBA_D3_PATH d3-path.min.js PATHS /usr/share/nodejs/d3-path/dist REQUIRED)
  find_file(PGDBA_D3_SHAPE d3-shape.min.js PATHS /usr/share/nodejs/d3-shape/dist REQUIRED)
  set(library ${PGDBA_D3_PATH} ${PGDBA_D3_SHAPE})
  add_custom_command(OUTPUT ${made} DEPENDS ${pages} ${library} ${script} VERBATIM
    COMMAND ${CMAKE_COMMAND} -DFOLDER=${PROJECT_SOURCE_DIR}/${folder} "-DLIBRARY=${library}" -DOUT=${made} -P ${script})
  target_sources(${target} PRIVATE ${made})
  set_source_files_properties(${made} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
endfunction()
