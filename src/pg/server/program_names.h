// postgresql.bin_name. The names are stored in the environment as PGDBA_BIN_postgres and so on, so that the guardian
// and the backup and upgrade jobs inherit them.
#pragma once

#include <map>
#include <string>
#include <string_view>

namespace pgdba::pg {

// The first call must precede all threads. Later calls only replace values, which leaves the old ones readable.
void set_program_names(const std::map<std::string, std::string>& names);
std::string program_path(const std::string& bin_dir, std::string_view standard_name);

}  // namespace pgdba::pg
