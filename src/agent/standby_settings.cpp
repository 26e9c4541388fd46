#include "agent/standby_settings.h"

#include <functional>
#include <utility>

#include "ha/step/keys.h"
#include "net/log.h"
#include "os/durable.h"
#include "wire/json_value.h"

namespace pgdba::agent {

constexpr const char* kRestoreCommandKey = "restore_command";

void StandbySettings::load(const pg::Layout& layout) {
  path_ = layout.in_state("standby_archive.json");
  stored_ = os::read_data_file(path_).value_or("");
  const auto json = wire::parse_json_value(stored_);
  if (!json || json->text(kRestoreCommandKey).empty()) return;
  settings_.recovery[kRestoreCommandKey] = json->text(kRestoreCommandKey);
  in_term_ = json->text("in_term");
  revision_ = json->integer("revision", 0);
}

Task<void> StandbySettings::save(net::Loop& loop) {
  std::string text;
  if (!promoted_ && settings_.recovery.contains(kRestoreCommandKey)) {
    wire::JsonValue json;
    json.set("format", 1).set(kRestoreCommandKey, settings_.recovery.at(kRestoreCommandKey)).set("in_term", in_term_);
    text = wire::format_json_value(json.set("revision", revision_));
  }
  if (text == stored_) co_return;
  std::function<Result<void>()> write = [path = path_, text] {
    return text.empty() ? os::remove_durably(path) : os::write_durably(path, text);
  };
  const auto written = co_await loop.offload<Result<void>>(std::move(write));
  if (written) {
    stored_ = text;
  } else {
    log::warning("config", "could not store standby_cluster.restore_command: {}", written.error().text);
  }
}

void StandbySettings::update(const model::ClusterView& view) {
  if (view.term) {
    const model::TermRecord& term = view.term->value;
    promoted_ = term.cause != ha::kStandbyTerm;
    const bool changed = std::exchange(in_term_, term.restore_command) != term.restore_command;
    // A member that was down can have missed a change and its reversal.
    const bool newer = revision_ != 0 && view.term->mod > revision_;
    if ((changed || newer) && !in_term_.empty()) settings_.recovery[kRestoreCommandKey] = in_term_;
  }
  // A pause defers the promotion (C10), so an apply delay stays in effect.
  if (view.config->value.standby_cluster || !view.config->value.pause || promoted_)
    set_section(view.config->value.standby_cluster);
  revision_ = view.config->value.standby_cluster ? view.config->mod : 0;
}

void StandbySettings::set_section(const std::optional<model::StandbyCluster>& section) {
  if (section) {
    settings_ = *section;
    promoted_ = false;
    return;
  }
  std::erase_if(settings_.recovery, [](const auto& setting) { return setting.first != kRestoreCommandKey; });
  settings_.recovery["recovery_min_apply_delay"] = "0";  // overrides the member's own delay as well
}

}  // namespace pgdba::agent
