#include "cli/manual.h"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <filesystem>
#include <memory>

#include "base/text.h"
#include "cli/arguments.h"
#include "net/process.h"
#include "os/files.h"

namespace pgdba::cli {

namespace {

ManualOption describe_option(const CLI::Option& option) {
  ManualOption out;
  for (const std::string& name : option.get_snames()) out.names.push_back("-" + name);
  for (const std::string& name : option.get_lnames()) out.names.push_back("--" + name);
  out.value = value_placeholder(option);
  out.about = option.get_description();
  if (!out.value.empty()) out.choices = listed_words(out.about);
  return out;
}

void describe_all(const CLI::App& app, const std::string& path, std::vector<ManualCommand>& out) {
  ManualCommand command{.path = path,
                        .about = app.get_description(),
                        .notes = app.get_footer(),
                        .help = {},
                        .options = {},
                        .commands = {}};
  for (const CLI::Option* option : app.get_options([](const CLI::Option* one) { return !one->get_group().empty(); }))
    command.options.push_back(describe_option(*option));
  auto below = app.get_subcommands([](const CLI::App* one) { return !one->get_group().empty(); });
  for (const CLI::App* one : below) command.commands.push_back(one->get_name());
  out.push_back(std::move(command));
  for (const CLI::App* one : below) describe_all(*one, path + " " + one->get_name(), out);
}

// "  -u, --user=USER     as root: …", "  --validate-config  say …"
std::optional<ManualOption> option_of_line(std::string_view line) {
  if (!line.starts_with("  -")) return std::nullopt;
  line = trim(line);
  size_t gap = line.find("  ");
  if (gap == std::string_view::npos) return std::nullopt;
  ManualOption out;
  for (const std::string& word : split(line.substr(0, gap), ',')) {
    std::string_view name = trim(word);
    const size_t value = name.find_first_of("= ");
    if (value != std::string_view::npos) out.value = name.substr(value + 1);
    out.names.emplace_back(name.substr(0, value));
  }
  out.about = trim(line.substr(gap));
  return out;
}

// These read their own arguments, so their help is the description.
Outcome<ManualCommand> describe_program(net::Loop& loop, const std::string& name, const std::string& about) {
  net::ProcessSpec spec;
  spec.argv = {"/proc/self/exe", name, "--help"};
  auto ran = net::run_blocking(loop, net::run_process(loop, std::move(spec), loop.after(10s)), loop.after(11s));
  if (!ran) return std::unexpected(as_failure(ran.error()));
  if (!ran->status.success()) return give_up(Exit::failed, fmt::format("{} --help {}", name, ran->status.describe()));
  ManualCommand out;
  out.path = "pgdba " + name;
  out.about = about;
  out.help = ran->output;
  for (const std::string& line : split(out.help, '\n')) {
    if (auto option = option_of_line(line)) out.options.push_back(std::move(*option));
  }
  ManualOption file;
  file.value = "FILE";
  out.options.push_back(std::move(file));
  return out;
}

Outcome<void> write_text(const std::string& path, const std::string& text) {
  std::error_code error;
  std::filesystem::create_directories(std::filesystem::path(path).parent_path(), error);
  if (auto done = os::write_atomic(path, text, 0644, false); !done) return std::unexpected(as_failure(done.error()));
  return {};
}

Done write_manual(CommandContext& context, const CLI::App& app, const std::string& directory) {
  std::vector<ManualCommand> all = describe(app);
  for (const auto& [name, about] : kServiceCommands) {
    auto program = describe_program(context.loop, name, about);
    if (!program) return std::unexpected(program.error());
    all.front().commands.emplace_back(name);
    all.push_back(std::move(*program));
  }
  std::vector<std::pair<std::string, std::string>> files = {{"bash/pgdba", bash_completion(all)},
                                                            {"zsh/_pgdba", zsh_completion(all)},
                                                            {"fish/pgdba.fish", fish_completion(all)}};
  for (const ManualCommand& command : all) {
    std::string name = command.path;
    std::ranges::replace(name, ' ', '-');
    files.emplace_back(fmt::format("man/{}.1", name), man_page(command, all));
  }
  for (const auto& [name, text] : files) {
    if (auto done = write_text(fmt::format("{}/{}", directory, name), text); !done)
      return std::unexpected(done.error());
  }
  return Exit::done;
}

}  // namespace

std::vector<std::string> listed_words(std::string_view about) {
  std::string text;
  int depth = 0;
  for (char c : about) {
    depth += c == '(';
    if (depth == 0) text += c;
    depth -= c == ')';
  }
  if (size_t colon = text.find(": "); colon != std::string::npos) text = text.substr(colon + 2);
  if (size_t last = text.rfind(" or "); last != std::string::npos) text.replace(last, 4, ", ");
  std::vector<std::string> out;
  for (const std::string& part : split(text, ',')) {
    std::string word(trim(part));
    bool is_word = !word.empty() && std::ranges::all_of(word, [](char c) {
      return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-';
    });
    // "A member, primary, replica": the first may stand for names that only the cluster knows.
    if (!is_word && !(out.empty() && text.starts_with(part))) return {};
    if (is_word) out.push_back(word);
  }
  return out.size() > 1 ? out : std::vector<std::string>{};
}

std::vector<ManualCommand> describe(const CLI::App& app) {
  std::vector<ManualCommand> out;
  describe_all(app, "pgdba", out);
  return out;
}

void add_manual(CLI::App& app, Parsed& parsed) {
  auto directory = std::make_shared<std::string>();
  CLI::App* command = app.add_subcommand("manual", "Write man pages and shell completions to a directory");
  command->group("");  // for packaging only
  command->add_option("directory", *directory, "Output directory")->type_name("DIR")->required();
  command->callback([directory, &app, &parsed] {
    parsed.run = [directory, &app](CommandContext& context) { return write_manual(context, app, *directory); };
  });
}

}  // namespace pgdba::cli
