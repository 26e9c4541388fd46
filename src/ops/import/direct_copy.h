// Copies what the subscription does not: sequences, and the tables that are not published.
#pragma once

#include <string>
#include <vector>

#include "ops/import/import_run.h"
#include "ops/import/inventory.h"

namespace pgdba::ops::imports {

// A first copy before the pause leaves only the sequences that have advanced since for the second.
class SequenceCopier {
 public:
  SequenceCopier(ImportRun& run, std::vector<std::string> names);
  Result<void> copy();

 private:
  ImportRun& run_;
  std::vector<std::string> names_, queries_;
  std::vector<std::string> copied_;  // the last arguments of setval() for each sequence
};

// Replaces the table's rows in one transaction.
Result<void> copy_table(ImportRun& run, const SourceTable& table);

}  // namespace pgdba::ops::imports
