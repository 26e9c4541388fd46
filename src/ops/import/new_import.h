// What `pgdba import start` and `pgdba import FILE` share.
#pragma once

#include <string>

#include "ops/import/import_run.h"

namespace pgdba::ops::imports {

// Returns true if the stored import continues. Otherwise removes the remains of an incomplete preparation, and
// initializes the record, without storing it. An empty `source` continues an import of any source.
Outcome<bool> continue_or_begin(ImportRun& run, Method method, const std::string& source);
// Removes what a failed preparation has created, and returns the failure to report.
Failure abandon_import(ImportRun& run, Failure failure);

}  // namespace pgdba::ops::imports
