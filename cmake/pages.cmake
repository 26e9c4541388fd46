# Run as a script: writes the files of the agent's page into a C++ source. -DFOLDER, -DOUT. Raw literals, so that
# neither a shell's tools nor Python have to be there.
file(GLOB FILES ${FOLDER}/*)
set(text "// Made by cmake/pages.cmake.\n#include <array>\n#include \"agent/ui/site.h\"\n\nnamespace pgdba::agent::ui {\n\n")
set(rows "")
foreach(path IN LISTS FILES)
  get_filename_component(file ${path} NAME)
  file(READ ${path} content)
  string(APPEND rows "  Page{\"${file}\", R\"page(${content})page\"},\n")
endforeach()
string(APPEND text "const Page* find_page(std::string_view name) {\n  static const std::array pages = {\n${rows}  };\n"
  "  for (const Page& page : pages) {\n    if (page.name == name) return &page;\n  }\n  return nullptr;\n}\n\n}  // namespace pgdba::agent::ui\n")
file(WRITE ${OUT} "${text}")
