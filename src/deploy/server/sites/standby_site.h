// The steps that `pgdba node create --standby-of` adds to the creation of a cluster.
#pragma once

#include "deploy/config/tuning.h"
#include "deploy/server/join/token.h"
#include "deploy/server/node_common.h"

namespace pgdba::deploy {

class StandbySite {
 public:
  StandbySite(Context& context, Token token) : context_(context), token_(std::move(token)) {}

  [[nodiscard]] const Token& token() const { return token_; }
  // Compares this server with the first site. Changes nothing.
  Outcome<void> check(const NodeFile& node, const os::Identity& user, const NodeOptions& options);
  // Links the sites, stores the passwords and sets `node.initial_config`. As the cluster's user, once the CA exists.
  Result<void> link(NodeFile& node);
  // The timeout does not run while the data is being copied.
  Outcome<void> wait_until_streaming(const NodeFile& node, Duration timeout);

  // Holds the first site's response until the creation finishes, which can be after the token has expired.
  static std::string offer_file(const NodeFile& node) { return node.in_directory("first-site.json"); }

 private:
  Result<std::string> request(const NodeFile& node, const wire::JsonValue& site);
  Result<wire::JsonValue> fetch_offer(const NodeFile& node);

  Context& context_;
  Token token_;
  std::vector<ProposedSetting> lowered_;
};

// `pgdba node token --standby`, as the cluster's user.
Outcome<std::string> standby_site_line(Context& context, const NodeFile& node);

}  // namespace pgdba::deploy
