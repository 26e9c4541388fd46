// The output formats of `pgdba top`.
#pragma once

#include "cli/terminal.h"
#include "ops/diagnosis/activity.h"

namespace pgdba::cli {

// Shows at most `limit` rows in each section, and cuts them at `width` characters unless that is 0.
std::string top_text(const ops::Activity& activity, size_t limit, size_t width);
std::string top_tsv(const ops::Activity& activity);  // the sessions
wire::JsonValue top_json(const ops::Activity& activity);

}  // namespace pgdba::cli
