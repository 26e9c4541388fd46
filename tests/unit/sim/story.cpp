#include "unit/sim/story.h"

#include <algorithm>
#include <regex>
#include <set>
#include <sstream>
#include <stdexcept>

#include "base/text.h"
#include "ha/core.h"

namespace pgdba::sim {

namespace {

using model::KeyKind;

constexpr Duration kStoryTimeout = 120s;
constexpr Duration kNoticed = 100ms;  // whatever has just happened is known by then

void isolate(World& world, int member, bool cut) {
  for (int place = 0; place <= world.network.etcd(); ++place) {
    if (place == member) continue;
    for (const auto& [from, to] : {std::pair(member, place), std::pair(place, member)}) {
      if (cut) {
        world.network.cut(from, to);
      } else {
        world.network.join(from, to);
      }
    }
  }
}

void set_pause(World& world, bool pause) {
  model::DynamicConfig config = world.etcd.state().config->value;
  config.pause = pause;
  world.etcd.put_config(config);
}

void ask_for_switchover(World& world, int member) {
  world.etcd.put({KeyKind::failover, {}}, model::FailoverRequest{world.name(world.leader()),
                                                                 member < 0 ? "" : world.name(member), std::nullopt});
}

// What can happen to a member, or to all ("cluster: …", where `member` is -1).
const std::map<std::string, Story::Event>& known_events() {
  static const std::map<std::string, Story::Event> events = {
      {"postmaster killed", [](World& w, int m) { w.node(m).pg.kill_postmaster(); }},
      {"agent killed", [](World& w, int m) { w.node(m).kill_agent(200ms); }},
      {"agent stopped",
       [](World& w, int m) {
         w.node(m).supervised = false;
         w.node(m).shell->request(ha::Request::Kind::shutdown);
       }},
      {"agent started",
       [](World& w, int m) {
         w.node(m).supervised = true;
         w.node(m).start_agent();
       }},
      {"power lost", [](World& w, int m) { w.node(m).power_off(); }},
      {"power back", [](World& w, int m) { w.node(m).power_on(); }},
      {"settings outgrown", [](World& w, int m) { w.node(m).pg.outgrow(); }},
      {"data lost", [](World& w, int m) { w.node(m).pg.dir = {}; }},
      {"cut off", [](World& w, int m) { isolate(w, m, true); }},
      {"reachable again", [](World& w, int m) { isolate(w, m, false); }},
      {"restart asked", [](World& w, int m) { w.node(m).shell->request(ha::Request::Kind::restart); }},
      {"reinit asked", [](World& w, int m) { w.node(m).shell->request(ha::Request::Kind::reinitialize); }},
      {"switchover to it asked", ask_for_switchover},
      {"switchover asked", ask_for_switchover},
      {"pause", [](World& w, int) { set_pause(w, true); }},
      {"resume", [](World& w, int) { set_pause(w, false); }},
      {"etcd wiped",
       [](World& w, int) {
         w.etcd.wipe();
         w.etcd_replaced();
       }},
      {"leader key deleted", [](World& w, int) { w.etcd.delete_key({KeyKind::leader, {}}); }},
  };
  return events;
}

std::string_view word_for(KeyKind kind) {
  switch (kind) {
    case KeyKind::initialize: return "initialize";
    case KeyKind::leader: return "leader";
    case KeyKind::sync: return "sync";
    case KeyKind::switchover: return "switchover";
    case KeyKind::promise: return "promise";
    default: return "";
  }
}

// What a transaction changes for people; empty: nothing.
std::string written(const ha::Txn& txn) {
  std::vector<std::string> words;
  const auto add = [&](const std::string& text) {
    if (std::ranges::find(words, text) == words.end()) words.push_back(text);
  };
  for (const ha::Write& put : txn.puts) {
    if (!word_for(put.key.kind).empty()) add(std::string(word_for(put.key.kind)));
  }
  for (const model::Key& key : txn.deletes) {
    if (!word_for(key.kind).empty()) add("no " + std::string(word_for(key.kind)));
  }
  return join(words, ", ");
}

bool shown(const ha::Body& body) {
  static const std::set<std::string_view> names = {"start_pg",
                                                   "stop_pg",
                                                   "promote",
                                                   "init_db",
                                                   "clone",
                                                   "rewind",
                                                   "mark_novote",
                                                   "clear_novote",
                                                   "write_freeze_record",
                                                   "clear_freeze_record",
                                                   "answer",
                                                   "exit"};
  return names.contains(ha::name_of(body));
}

Plan quiet_plan(const std::function<void(Plan&)>& prepare) {
  Plan plan;
  plan.seed = 1;
  plan.tags.resize(3);
  plan.latency_low = plan.latency_high = 500us;
  plan.disk = 1ms;
  plan.writers = 1;
  plan.direct_writers = plan.readers = 0;
  if (prepare) prepare(plan);
  return plan;
}

class Told : public RealCore {
 public:
  Told(Story& story, const ha::Self& self, const ha::Rules& rules)
      : RealCore(self, rules), story_(story), name_(self.name) {}
  ha::Decision step(const ha::View& view) override {
    ha::Decision decision = RealCore::step(view);
    for (const ha::Action& action : decision.actions) story_.note(name_, action);
    return decision;
  }

 private:
  Story& story_;
  std::string name_;
};

Options told(Story& story, const ha::Rules& rules) {
  Options options;
  options.rules = rules;
  options.xid_boundaries = false;  // the expected transcripts depend on the sequence of random delays
  options.make_core = [&story](const ha::Self& self, const ha::Rules& each) -> std::unique_ptr<Brain> {
    return std::make_unique<Told>(story, self, each);
  };
  return options;
}

Duration length_of(const std::string& text) {
  const size_t unit = text.find_first_not_of("0123456789");
  const auto number = parse_int(text.substr(0, unit));
  if (!number || unit == std::string::npos) throw std::invalid_argument("no length of time: " + text);
  return text.substr(unit) == "ms" ? Duration{std::chrono::milliseconds(*number)}
                                   : Duration{std::chrono::seconds(*number)};
}

}  // namespace

Story::Story(const std::function<void(Plan&)>& prepare, ha::Rules rules)
    : events_(known_events()), world_(quiet_plan(prepare), told(*this, rules)) {
  world_.begin();
  if (!world_.plan.fresh) {
    wait_until("settled");
    if (world_.leader() != 0) ask_for_switchover(world_, 0);
    wait_until("a leads");
    wait_until("settled");
  }
  decided_.clear();
}

void Story::note(const std::string& member, const ha::Action& action) {
  static const std::regex position("[0-9A-F]+/[0-9A-F]+");
  std::string what;
  if (const auto* txn = std::get_if<ha::Txn>(&action.body)) {
    what = written(*txn);
    if (what.empty()) return;
    what = "writes " + what + ": " + action.reason;
  } else if (shown(action.body)) {
    what = ha::describe(action);
  } else {
    return;
  }
  const std::string line = "> " + member + ": " + std::regex_replace(what, position, "LSN");
  if (decided_.empty() || decided_.back() != line) decided_.push_back(line);
}

bool Story::holds(const std::string& what) {
  if (what == "settled") return world_.settled();
  if (what == "nobody leads") return world_.leader() < 0;
  const std::string member = what.substr(0, what.find(' '));
  const int index = world_.find(member);
  if (index < 0) throw std::invalid_argument("until what? " + what);
  if (what == member + " leads")
    return world_.leader() == index && world_.node(index).pg.is_primary() && world_.node(index).pg.takes_clients();
  const std::string says = member + " says ";
  if (!what.starts_with(says)) throw std::invalid_argument("until what? " + what);
  const Node& node = world_.node(index);
  return node.shell && node.shell->state().find(what.substr(says.size())) != std::string::npos;
}

void Story::wait_until(const std::string& what) {
  const Time limit = world_.events.now() + kStoryTimeout;
  world_.run_until(world_.events.now() + kNoticed);
  while (!holds(what)) {
    if (world_.events.now() >= limit) throw std::runtime_error("it never came: " + what);
    world_.run_until(world_.events.now() + 5ms);
  }
}

void Story::step(const std::string& line) {
  if (line.starts_with("wait ")) return world_.run_until(world_.events.now() + length_of(line.substr(5)));
  if (line.starts_with("until ")) return wait_until(line.substr(6));
  const size_t colon = line.find(": ");
  const auto event = events_.find(colon == std::string::npos ? line : line.substr(colon + 2));
  if (event == events_.end()) throw std::invalid_argument("no such event: " + line);
  event->second(world_, world_.find(line.substr(0, colon)));
}

std::string Story::run(std::string_view script) {
  std::string out;
  std::istringstream lines{std::string(script)};
  for (std::string raw; std::getline(lines, raw);) {
    const std::string line(trim(raw));
    if (line.empty() || line.starts_with(">")) continue;
    out += line + "\n";
    try {
      step(line);
    } catch (const std::exception& error) {
      out += fmt::format("! {}\n", error.what());
      for (int i = 0; i < world_.plan.members; ++i) {
        const Node& node = world_.node(i);
        out += fmt::format("! {}: {}\n", node.name, node.shell ? node.shell->state() : "no agent");
      }
      return out;
    }
    for (const std::string& decision : decided_) out += decision + "\n";
    decided_.clear();
    if (const auto& violation = world_.checkers.violation())
      return out + "! a broken promise: " + violation->text + "\n";
  }
  return out;
}

namespace {

// The events in order, and each member's decisions in order. Simultaneous decisions of two members may be reordered
// whenever the simulation draws an additional random number.
std::map<std::string, std::string> by_teller(const std::string& story) {
  std::map<std::string, std::string> out;
  std::istringstream lines(story);
  for (std::string line; std::getline(lines, line);) {
    out[line.starts_with("> ") ? line.substr(0, line.find(':')) : ""] += line + "\n";
  }
  return out;
}

}  // namespace

void expect_story(Story& story, std::string_view script) {
  std::string wanted;
  std::istringstream lines{std::string(script)};
  for (std::string raw; std::getline(lines, raw);) {
    if (const std::string_view line = trim(raw); !line.empty()) wanted += std::string(line) + "\n";
  }
  const std::string told = story.run(script);
  if (by_teller(told) != by_teller(wanted)) {
    EXPECT_EQ(told, wanted);
  }
}

}  // namespace pgdba::sim
