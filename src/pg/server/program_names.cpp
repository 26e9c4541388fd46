#include "pg/server/program_names.h"

#include <cstdlib>

namespace pgdba::pg {

namespace {

std::string program_variable(std::string_view program) {
  return "PGDBA_BIN_" + std::string(program);
}

}  // namespace

void set_program_names(const std::map<std::string, std::string>& names) {
  for (const char* program : {"postgres", "initdb", "pg_controldata", "pg_basebackup", "pg_rewind"})
    ::setenv(program_variable(program).c_str(), names.contains(program) ? names.at(program).c_str() : program, 1);
}

std::string program_path(const std::string& bin_dir, std::string_view standard_name) {
  const char* configured = std::getenv(program_variable(standard_name).c_str());
  const std::string name(configured != nullptr ? configured : standard_name);
  return name.starts_with('/') ? name : bin_dir + "/" + name;
}

}  // namespace pgdba::pg
