# The simulator: the same ha/ code in a made-up world. A library, so that its own parts have unit tests.
file(GLOB sources CONFIGURE_DEPENDS *.cpp upgrade/*.cpp)
list(REMOVE_ITEM sources ${CMAKE_CURRENT_SOURCE_DIR}/main.cpp)
if(sources)
  add_library(pgdba_sim STATIC ${sources})
  target_include_directories(pgdba_sim PUBLIC ${PROJECT_SOURCE_DIR} ${PROJECT_SOURCE_DIR}/src)
  target_link_libraries(pgdba_sim PUBLIC pgdba_ha pgdba_pool pgdba_wire pgdba_model pgdba_base)
  pgdba_precompiled(pgdba_sim pure)
  pgdba_together(pgdba_sim 24)  # it is compiled last, where one unit would leave a core idle
  add_executable(pgdba-sim main.cpp)
  target_link_libraries(pgdba-sim PRIVATE pgdba_sim)
endif()
