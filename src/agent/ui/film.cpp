#include "agent/ui/film.h"

#include <algorithm>
#include <array>
#include <utility>

namespace pgdba::agent::ui {

namespace {

using model::ClusterView;
using model::Promise;
using wire::JsonValue;
using What = Step::What;
using ChangeState = model::Switchover::State;

constexpr size_t kLongestText = 300;

constexpr std::array<std::pair<What, std::string_view>, 10> kWords = {{{What::suspects, "suspects"},
                                                                       {What::trusts, "trusts"},
                                                                       {What::drains, "drains"},
                                                                       {What::stopped, "stopped"},
                                                                       {What::called_off, "called_off"},
                                                                       {What::lets_go, "lets_go"},
                                                                       {What::lease_ended, "lease_ended"},
                                                                       {What::promises, "promises"},
                                                                       {What::takes_over, "takes_over"},
                                                                       {What::serves, "serves"}}};

int64_t unix_ms(WallTime time) {
  return to_ms(time.time_since_epoch());
}
WallTime from_unix_ms(int64_t ms) {
  return WallTime(std::chrono::milliseconds(ms));
}

// Nothing is under way that could end with another leader.
bool calm(const ClusterView& view) {
  if (!view.leader || !view.suspects.empty()) return false;
  if (view.switchover &&
      (view.switchover->value.state == ChangeState::draining || view.switchover->value.state == ChangeState::stopped))
    return false;
  return std::ranges::none_of(view.promises,
                              [](const auto& promise) { return promise.second.value.state == Promise::State::active; });
}

Duration ttl_of(const ClusterView& view) {
  return view.config ? view.config->value.timings.ttl : model::DynamicConfig().timings.ttl;
}

// Twice the longest interval between heartbeats.
Duration longest_silence(const ClusterView& view) {
  return ttl_of(view) / 3;
}

bool leader_serves(const ClusterView& view) {
  if (!view.leader || !view.term) return false;
  const auto leader = view.members.find(view.leader->value);
  return leader != view.members.end() && leader->second.value.state == model::PgState::running &&
         leader->second.value.ready_term >= view.term->value.term;
}

std::optional<Step> step_of(const JsonValue& json) {
  const std::string word = json.text("what");
  const auto* found = std::ranges::find(kWords, word, &std::pair<What, std::string_view>::second);
  if (found == kWords.end()) return std::nullopt;
  return Step{found->first, from_unix_ms(json.integer("at")), json.text("who"), json.text("text")};
}

}  // namespace

Film::Seen Film::note(const ClusterView& view, WallTime now) {
  Seen out;
  out.at = now;
  out.serves = leader_serves(view);
  if (view.leader) out.leader = view.leader->value;
  if (view.term) out.term = view.term->value.term;
  if (view.beat) out.beat = view.beat->mod;
  if (view.switchover) out.switchover = view.switchover->mod;
  if (view.released) out.released = view.released->mod;
  for (const auto& [name, suspicion] : view.suspects) out.suspects[name] = suspicion.mod;
  for (const auto& [name, promise] : view.promises) out.promises[name] = promise.mod;
  return out;
}

void Film::see(const ClusterView& view, WallTime now) {
  std::optional<Seen> last = std::exchange(seen_, note(view, now));
  if (!last) return;
  const bool was_playing = now_playing_.has_value();
  if (now < last->at || now > last->at + longest_silence(view)) measurable_ = false;  // events may have arrived late
  see_heartbeat(view, *last, now);
  see_doubts(view, *last, now);
  see_switchover(view, *last, now);
  see_lock(view, *last, now);
  if (!now_playing_) return;
  if (!was_playing) measurable_ = begins_outage(view, *last, now);
  if (view.term && view.term->value.term == now_playing_->term) now_playing_->timeline = view.term->value.timeline;
  auto winner = view.members.find(now_playing_->to);
  if (now_playing_->term != 0 && winner != view.members.end() &&
      winner->second.value.ready_term >= now_playing_->term) {
    add(What::serves, now, now_playing_->to);
    now_playing_->serves_at = now;
    if (measurable_)
      now_playing_->outage = std::chrono::milliseconds(unix_ms(now) - unix_ms(now_playing_->steps[0].at));
    finish();
  } else if (now_playing_->term == 0 && calm(view)) {
    now_playing_.reset();  // a false alarm
  }
}

void Film::see_heartbeat(const ClusterView& view, const Seen& before, WallTime now) {
  if (view.term && view.term->value.cause == "standby") return last_beat_.reset();  // it writes no heartbeat
  if (seen_->beat == before.beat || !view.leader || seen_->term != before.term) return;
  if (last_beat_ && now > *last_beat_ + longest_silence(view))
    doubted_until_ = now + std::chrono::ceil<WallTime::duration>(ttl_of(view));
  // The suspected leader is alive, so the suspicion does not show when it stopped serving.
  if (now_playing_ && now_playing_->term == 0 && now_playing_->steps[0].what == What::suspects) measurable_ = false;
  last_beat_ = now;
}

// Whether clients were served until the first step of the change that has just begun.
bool Film::begins_outage(const ClusterView& view, const Seen& before, WallTime now) const {
  if (now_playing_->term != 0 || !view.term) return false;
  if (view.term->value.cause == "standby") return true;  // the page shows it as the duration of the election
  if (!before.serves || !last_beat_ || now > *last_beat_ + longest_silence(view) || now < doubted_until_) return false;
  const Step& first = now_playing_->steps[0];
  if (first.what == What::drains) return true;
  // With the replica lease, a suspicion can follow a timeout. The leader's own can follow a hang.
  return first.what == What::suspects && first.who != before.leader && view.term->value.failure_timeout == Duration{};
}

void Film::add(What what, WallTime now, std::string who, std::string text) {
  if (what == What::trusts || what == What::called_off) measurable_ = false;  // clients may be served again
  if (!now_playing_) {
    now_playing_.emplace();
    now_playing_->silent_since = what == What::drains ? now : last_beat_.value_or(now);
  }
  const size_t room = what == What::takes_over || what == What::serves ? kMostSteps : kMostSteps - 2;
  if (now_playing_->steps.size() >= room) return;
  if (text.size() > kLongestText) text.resize(kLongestText);
  now_playing_->steps.push_back({what, now, std::move(who), std::move(text)});
}

void Film::see_doubts(const ClusterView& view, const Seen& before, WallTime now) {
  for (const auto& [name, suspicion] : view.suspects) {
    auto known = before.suspects.find(name);
    if (known == before.suspects.end() || known->second != suspicion.mod)
      add(What::suspects, now, name, suspicion.value.evidence);
  }
  for (const auto& [name, revision] : before.suspects) {
    const bool same_leader = view.leader && view.leader->value == before.leader;
    if (now_playing_ && now_playing_->term == 0 && same_leader && !view.suspects.contains(name))
      add(What::trusts, now, name);
  }
  for (const auto& [name, promise] : view.promises) {
    auto known = before.promises.find(name);
    const bool changed = known == before.promises.end() || known->second != promise.mod;
    if (changed && promise.value.state == Promise::State::active)
      add(What::promises, now, name, format_lsn(promise.value.position.lsn));
  }
}

void Film::see_switchover(const ClusterView& view, const Seen& before, WallTime now) {
  if (!view.switchover || view.switchover->mod == before.switchover) return;
  const model::Switchover& change = view.switchover->value;
  if (change.state == ChangeState::draining) add(What::drains, now, change.from, change.to);
  if (change.state == ChangeState::stopped) add(What::stopped, now, change.from, change.reason);
  if (change.state == ChangeState::aborted && now_playing_) add(What::called_off, now, change.from, change.reason);
}

void Film::see_lock(const ClusterView& view, const Seen& before, WallTime now) {
  if (!view.leader && !before.leader.empty()) {
    const bool released = view.released && view.released->mod != before.released;
    add(released ? What::lets_go : What::lease_ended, now, before.leader);
  }
  if (!view.term || view.term->value.term <= before.term || view.term->value.from.empty()) return;
  const model::TermRecord& record = view.term->value;
  if (record.cause == "standby" && record.from == record.leader) return;
  const auto is_this_change = [&](const Scene& scene) {
    return scene.term == record.term && scene.from == record.from && scene.to == record.leader;
  };
  // The key returns when the leader restores what etcd has lost.
  if (!scenes_.empty() && is_this_change(scenes_.back())) return now_playing_.reset();
  if (now_playing_ && is_this_change(*now_playing_)) return;
  if (now_playing_ && now_playing_->term != 0) finish();  // the one before never served
  if (record.term != before.term + 1) measurable_ = false;
  add(What::takes_over, now, record.leader);
  last_beat_.reset();
  doubted_until_ = {};
  now_playing_->term = record.term;
  now_playing_->from = record.from;
  now_playing_->to = record.leader;
  now_playing_->cause = record.cause;
  now_playing_->timeline = record.timeline;
}

void Film::finish() {
  scenes_.push_back(std::move(*now_playing_));
  now_playing_.reset();
  measurable_ = false;
  if (scenes_.size() > kMostScenes) scenes_.pop_front();
  ++edition_;
}

JsonValue Film::to_json() const {
  JsonValue out = JsonValue::list();
  for (const Scene& scene : scenes_) {
    JsonValue steps = JsonValue::list();
    for (const Step& step : scene.steps) {
      JsonValue item;
      item.set("what", std::ranges::find(kWords, step.what, &std::pair<What, std::string_view>::first)->second);
      steps.add(item.set("at", unix_ms(step.at)).set("who", step.who).set("text", step.text));
    }
    JsonValue item;
    item.set("term", scene.term)
        .set("from", scene.from)
        .set("to", scene.to)
        .set("cause", scene.cause)
        .set("timeline", int64_t{scene.timeline});
    item.set("silent_since", unix_ms(scene.silent_since))
        .set("serves_at", scene.serves_at ? JsonValue(unix_ms(*scene.serves_at)) : JsonValue());
    item.set("outage_ms", scene.outage ? JsonValue(to_ms(*scene.outage)) : JsonValue());
    out.add(item.set("steps", std::move(steps)));
  }
  return out;
}

void Film::load(const JsonValue& json) {
  if (json.as_list() == nullptr) return;
  for (const JsonValue& item : *json.as_list()) {
    Scene scene;
    scene.term = item.integer("term");
    scene.from = item.text("from");
    scene.to = item.text("to");
    scene.cause = item.text("cause");
    scene.timeline = static_cast<uint32_t>(item.integer("timeline"));
    scene.silent_since = from_unix_ms(item.integer("silent_since"));
    if (auto at = item["serves_at"].as_integer()) scene.serves_at = from_unix_ms(*at);
    if (auto ms = item["outage_ms"].as_integer()) scene.outage = std::chrono::milliseconds(*ms);
    if (const auto* steps = item["steps"].as_list()) {
      for (const JsonValue& step : *steps) {
        if (auto read = step_of(step); read && scene.steps.size() < kMostSteps) scene.steps.push_back(std::move(*read));
      }
    }
    if (scene.term != 0) scenes_.push_back(std::move(scene));
    if (scenes_.size() > kMostScenes) scenes_.pop_front();
  }
  ++edition_;
}

}  // namespace pgdba::agent::ui
