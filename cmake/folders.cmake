set(PGDBA_PURE base model wire conf ha pool doctor)
# Optimization takes half of the build time, so the release build uses -O2 only where the pooler forwards data.
# These mostly wait for other programs. wire_documents is wire/ without the PostgreSQL protocol.
set(PGDBA_WAITING agent backup cli client conf dcs deploy doctor net ops os pg upgrade wire_documents)

function(pgdba_library name kind sources may uses)
  set(target pgdba_${name})
  add_library(${target} ${kind} ${sources})
  target_include_directories(${target} PUBLIC ${PROJECT_SOURCE_DIR}/src)
  target_link_libraries(${target} PUBLIC ${may} pgdba_fmt PRIVATE ${uses})
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
    if(name IN_LIST PGDBA_WAITING)
      set(level -Og)
    elseif(name STREQUAL "ha")  # its speed matters only to the simulator
      set(level -O1)
    endif()
    target_compile_options(${target} PRIVATE ${level})
  endif()
  if(name IN_LIST PGDBA_PURE OR name MATCHES "^(guardian|os|wire_documents)$")
    pgdba_precompiled(${target} pure ${level})
  else()
    pgdba_precompiled(${target} awaits ${level})
  endif()
endfunction()

# pgdba_folder(NAME [MAY folder...] [USES library...]): src/NAME as the static library pgdba_NAME,
# which links the folders it may include and the libraries it uses, and nothing else.
function(pgdba_folder name)
  cmake_parse_arguments(FOLDER "" "" "MAY;USES" ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/src/${name}/*.cpp)
  list(TRANSFORM FOLDER_MAY PREPEND pgdba_)
  if(name STREQUAL "wire")
    set(documents ${sources})
    list(FILTER documents EXCLUDE REGEX "/(pg_|scram)[^/]*$")
    list(REMOVE_ITEM sources ${documents})
    pgdba_library(wire_documents OBJECT "${documents}" "${FOLDER_MAY}" "${FOLDER_USES}")
  endif()
  pgdba_library(${name} STATIC "${sources}" "${FOLDER_MAY}" "${FOLDER_USES}")
  if(name STREQUAL "wire")
    target_sources(pgdba_wire PRIVATE $<TARGET_OBJECTS:pgdba_wire_documents>)
  endif()
endfunction()

# pgdba_pages(TARGET FOLDER): the files of that folder as a source of the target (cmake/pages.cmake).
function(pgdba_pages target folder)
  set(made ${PROJECT_BINARY_DIR}/${target}_pages.cpp)
  set(script ${PROJECT_SOURCE_DIR}/cmake/pages.cmake)
  file(GLOB pages CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/${folder}/*)
  add_custom_command(OUTPUT ${made} DEPENDS ${pages} ${script} VERBATIM
    COMMAND ${CMAKE_COMMAND} -DFOLDER=${PROJECT_SOURCE_DIR}/${folder} -DOUT=${made} -P ${script})
  target_sources(${target} PRIVATE ${made})
  set_source_files_properties(${made} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
endfunction()
