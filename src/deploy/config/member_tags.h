// The `tags` section is the only part of a generated patroni.yml that belongs to the operator.
#pragma once

#include <string>
#include <string_view>

namespace pgdba::deploy {

// The last line of the file while its server is removed. The comment distinguishes it from the operator's tags.
inline constexpr std::string_view kRemovedMemberTags =
    "tags: {nosync: true, nofailover: true, noloadbalance: true, pgdba_removed: true}  # removed from the cluster\n";

// Returns `generated` with the operator's tags from the file at `path`. Blocking.
std::string keep_member_tags(const std::string& path, std::string generated);

}  // namespace pgdba::deploy
