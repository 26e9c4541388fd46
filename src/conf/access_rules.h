// Client access rules of clusters whose configuration files pgdba generates.
//
// PostgreSQL sees the pooler's address, not the client's. The pooler therefore checks each client against
// postgresql.pg_hba, and PostgreSQL admits from the poolers' addresses what the rules allow from any address. Only
// rules that both read in the same way are valid.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "conf/pooler_hba.h"

namespace pgdba::conf {

struct AccessRules {
  Hba hba;
  std::vector<std::string> lines;  // the text of each rule in `hba`
  // The first invalid line. The rules end before it, because skipping it could admit a client that it rejects.
  std::string problem;
};
AccessRules parse_access_rules(const std::vector<std::string>& lines);

// The rules for PostgreSQL that admit a pooler. `type` and `address` are fields of pg_hba.conf.
std::vector<std::string> rules_for_pooler(const Hba& hba, std::string_view type, const std::string& address);

// Why PostgreSQL would reject one of these lines of pg_ident.conf; empty if their syntax is valid.
std::string ident_syntax_problem(const std::vector<std::string>& lines);

}  // namespace pgdba::conf
