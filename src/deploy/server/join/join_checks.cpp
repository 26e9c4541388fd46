#include "deploy/server/join/join_checks.h"

#include <fmt/format.h>

#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/server/addresses.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

std::optional<std::pair<int64_t, int64_t>> major_and_minor(const std::string& version) {
  const auto parts = split(version, '.');
  if (parts.size() < 2) return std::nullopt;
  const auto first = parse_int(parts[0]), second = parse_int(parts[1]);
  return first && second ? std::optional(std::pair(*first, *second)) : std::nullopt;
}

// etcd supports members of the cluster version and, for a rolling upgrade, of the next minor version.
Outcome<void> compare_etcd_version(const Progress& progress, const NodeFile& node, const std::string& required) {
  const auto cluster = major_and_minor(required);
  if (!cluster) return {};
  const std::string version = etcd_version_of(node.etcd_program);
  const auto own = major_and_minor(version);
  if (!own)
    return refuse_unchecked(fmt::format("the etcd version: {} did not report it", node.etcd_program),
                            fmt::format("install etcd {} on this server, then rerun the command", required));
  if (own == cluster) return {};
  const std::string text =
      fmt::format("{} is etcd {}, but cluster {} runs etcd {}", node.etcd_program, version, node.cluster, required);
  if (*own != std::pair(cluster->first, cluster->second + 1))
    return give_up(Exit::refused, text + ". Nothing was changed",
                   fmt::format("install etcd {} on this server, then rerun the command", required));
  progress.warn(text + ": upgrade etcd on the other servers too");
  return {};
}

Result<std::vector<std::string>> collation_mismatches(const NodeFile& node, const os::Identity& user,
                                                      const std::vector<Collation>& used) {
  std::vector<std::string> out, icu_locales;
  const auto add = [&](const Collation& collation, const std::string& own) {
    out.push_back(fmt::format("{} collation {} has version {} in cluster {}, but {} on this server",
                              collation.icu ? "ICU" : "libc", collation.locale, collation.version, node.cluster,
                              own.empty() ? "is not supported" : own));
  };
  for (const Collation& collation : used) {
    if (collation.icu) {
      icu_locales.push_back(collation.locale);
    } else if (!same_libc_order(collation, libc_version())) {
      add(collation, libc_version());
    }
  }
  if (icu_locales.empty()) return out;
  const auto versions = icu_versions(node.bin_dir, icu_locales, user);
  if (!versions) return std::unexpected(versions.error());
  auto own = versions->begin();
  for (const Collation& collation : used) {
    if (!collation.icu) continue;
    if (*own != collation.version) add(collation, *own);
    ++own;
  }
  return out;
}

// An operator who accepts different versions also accepts unknown ones.
Outcome<void> compare_collations(const Progress& progress, const NodeFile& node, const os::Identity& user,
                                 const Requirements& required, bool allow_mismatch) {
  const std::string alternative =
      "   or, if you will rebuild the indexes: the same command with --allow-collation-mismatch";
  std::vector<std::string> unchecked = required.unchecked;
  const auto mismatches = collation_mismatches(node, user, required.collations);
  if (!mismatches) unchecked.push_back("ICU collation versions: " + mismatches.error().text);
  if (!unchecked.empty() && !allow_mismatch)
    return refuse_unchecked(join(unchecked, "; "), "fix the cause, then rerun the command" + alternative);
  for (const std::string& text : unchecked) progress.warn("could not check " + text);
  if (!mismatches || mismatches->empty()) return {};
  const std::string text = join(*mismatches, "; ") + ": text indexes can return wrong results on this server";
  if (!allow_mismatch)
    return give_up(Exit::refused, text + ". Nothing was changed",
                   "install the operating system release and PostgreSQL build of the other servers" + alternative);
  progress.warn(text);
  return {};
}

}  // namespace

std::unexpected<Failure> refuse_unchecked(const std::string& what, std::string next) {
  return give_up(Exit::refused, fmt::format("could not check {}. Nothing was changed", what), std::move(next));
}

Outcome<void> compare_architecture(const std::string& own, const std::string& required) {
  if (own == required) return {};
  return give_up(Exit::refused,
                 fmt::format("this server has the architecture {}, but the cluster's data servers have {}, and "
                             "PostgreSQL cannot replicate between architectures. Nothing was changed",
                             own, required),
                 fmt::format("run the command on a server with the architecture {}", required));
}

Outcome<void> check_source_address(const NodeFile& node, const std::string& destination) {
  const auto source = source_address_for(destination);
  if (!source)
    return refuse_unchecked("the route to " + source.error().text,
                            fmt::format("ip route get {}   then add a route, and rerun the command", destination));
  if (*source == node.self.address) return {};
  return give_up(
      Exit::refused,
      fmt::format("the route to {} has the source address {}, not {}, so the other servers would reject "
                  "this server's {} connections. Nothing was changed",
                  destination, *source, node.self.address, node.self.role == Role::pooler ? "pooler" : "etcd"),
      fmt::format("the same command with --address {}   or change the route shown by: ip route get {}", *source,
                  destination));
}

Outcome<void> check_requirements(const Context& context, const NodeFile& node, const os::Identity& user,
                                 const Requirements& required, bool allow_collation_mismatch) {
  for (const std::string& text : required.unchecked) {
    if (text.starts_with(kUncheckedCollations)) continue;
    return refuse_unchecked(text,
                            "sudo pgdba status   on the server that issued the token; rerun the command when that "
                            "server is healthy, or use a token of another one");
  }
  if (node.self.has_data()) {
    if (auto same = compare_architecture(machine_architecture(), required.architecture); !same) return same;
  }
  for (const std::string& address : required.addresses) {
    if (auto good = check_source_address(node, address); !good) return good;
  }
  if (auto good = compare_etcd_version(context.progress, node, required.etcd_version); !good) return good;
  return compare_collations(context.progress, node, user, required, allow_collation_mismatch);
}

}  // namespace pgdba::deploy
