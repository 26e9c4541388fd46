# The program brings the files of deployments/monitoring along, so that `up --monitoring` needs no folder beside it.
foreach(name prometheus rules queries)
  set(file ${PROJECT_SOURCE_DIR}/deployments/monitoring/${name}.yml)
  file(READ ${file} PGDBA_MONITORING_${name})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
endforeach()
configure_file(${PROJECT_SOURCE_DIR}/cmake/monitoring_texts.h.in ${PROJECT_BINARY_DIR}/made/monitoring_texts.h @ONLY)
target_include_directories(pgdba_deploy PRIVATE ${PROJECT_BINARY_DIR}/made)
