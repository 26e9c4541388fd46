// The parts of the configuration that depend on the member's role or on files that the operator names.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "model/local.h"
#include "pg/settings.h"

namespace pgdba::pg {

// A key of FileInputs::roles. A primary's configuration is loaded before the promotion, while clients are blocked.
std::string role_of_config(const model::PgConfig& config);
FileInputs inputs_for_role(FileInputs inputs, const std::string& role);

// Creates the files of config_base_name. Clears an unreadable custom_conf, because PostgreSQL would then reject every
// reload, including that of an election. Returns warnings. Blocking.
Result<std::vector<std::string>> prepare_included_files(const Settings& settings, FileInputs& inputs);

// The text of pg_ident.conf for a role without configured lines. While only other roles have lines, the original is
// stored in pg_ident.base.conf. `emptied`: discard a text that pgdba wrote. Call it before each write of pg_ident.conf.
// Blocking.
Result<std::string> unconfigured_ident(const Layout& layout, const FileInputs& inputs, bool emptied);
// After that write. Once no role has lines, the restored file is the original again.
Result<void> drop_ident_copy(const Layout& layout, const FileInputs& inputs);

// The only line of FileInputs::pg_ident for `pg_ident: []`. It is never written: write_files() treats the list as not
// configured, and warns of remaining mappings.
inline constexpr std::string_view kEmptyIdentList = "# postgresql.pg_ident is empty";
// The same if the running agent saw the list change to []. Only this removes mappings, because a file that was found at
// startup can contain manual entries below pgdba's header.
inline constexpr std::string_view kEmptiedIdentList = "# postgresql.pg_ident was emptied";

}  // namespace pgdba::pg
