#include "conf/hook_settings.h"

#include <utility>

#include "base/text.h"
#include "conf/section.h"

namespace pgdba::conf {

namespace {

// Applies a shell's quoting rules, but none of its expansions. nullopt: a quote or an escape is unfinished.
std::optional<ScriptCommand> split_script_command(std::string_view text) {
  ScriptCommand words;
  bool in_word = false;
  char quote = 0;
  for (size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (quote == 0 && (c == ' ' || c == '\t' || c == '\r' || c == '\n')) {
      in_word = false;
      continue;
    }
    if (!std::exchange(in_word, true)) words.emplace_back();
    if (c == '\\' && quote != '\'') {
      if (++i == text.size()) return std::nullopt;
      if (quote == '"' && text[i] != '"' && text[i] != '\\') words.back() += c;
      words.back() += text[i];
    } else if (quote == 0 && (c == '"' || c == '\'')) {
      quote = c;
    } else if (c == quote) {
      quote = 0;
    } else {
      words.back() += c;
    }
  }
  if (quote != 0) return std::nullopt;
  return words;
}

ScriptCommand read_script_command(Section& section, std::string_view name) {
  const auto command = split_script_command(section.text_or(name, ""));
  if (!command) section.error(name, "the command has an unclosed quote or ends with a backslash");
  return command.value_or(ScriptCommand{});
}

WatchdogSettings::Mode read_watchdog_mode(Section& section) {
  using Mode = WatchdogSettings::Mode;
  const YamlNode* node = section.get("mode");
  if (node == nullptr) return section.present() ? Mode::automatic : Mode::off;
  const std::string word = lower(node->text);
  if (word == "required" || word == "require") return Mode::required;
  if (word == "automatic" || word == "auto") return Mode::automatic;
  const bool is_false = node->kind == YamlNode::Kind::boolean && !node->boolean;
  if (!is_false && word != "off" && word != "disable" && word != "disabled")
    section.warn("mode", "expected off, automatic or required; the watchdog is disabled");
  return Mode::off;
}

}  // namespace

ScriptSettings read_scripts(Section& postgresql) {
  ScriptSettings out;
  Section callbacks = postgresql.section("callbacks");
  for (const char* action : {"on_start", "on_stop", "on_restart", "on_reload", "on_role_change"}) {
    if (auto command = read_script_command(callbacks, action); !command.empty())
      out.callbacks[action] = std::move(command);
  }
  callbacks.finish();
  out.pre_promote = read_script_command(postgresql, "pre_promote");
  out.before_stop = read_script_command(postgresql, "before_stop");
  return out;
}

WatchdogSettings read_watchdog(Section& top) {
  Section section = top.section("watchdog");
  WatchdogSettings out;
  out.mode = read_watchdog_mode(section);
  out.device = section.text_or("device", "/dev/watchdog");
  out.safety_margin = static_cast<int>(section.integer("safety_margin", out.safety_margin, -1, 86400));
  out.testing = section.word("driver", {"default", "testing"}, "default") == "testing";
  section.finish();
  return out;
}

}  // namespace pgdba::conf
