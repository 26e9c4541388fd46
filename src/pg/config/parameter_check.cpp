#include "pg/config/parameter_check.h"

#include <fmt/format.h>

#include "base/text.h"
#include "net/log.h"
#include "net/process.h"
#include "pg/config/own_files.h"
#include "pg/config/own_settings.h"

namespace pgdba::pg {

namespace {

constexpr size_t kLongestArgument = 130'000;  // Linux passes at most 128 kB in one argument of a program
constexpr size_t kLongestReport = 64 << 20;

using Messages = std::vector<std::string>;

// At least one.
Messages error_messages(const net::ProcessResult& failure) {
  Messages out;
  for (const std::string& line : split(failure.output, '\n')) {
    for (const std::string_view severity : {"LOG:  ", "FATAL:  "}) {
      const size_t at = line.find(severity);
      if (at == std::string::npos) continue;
      const std::string message = line.substr(at + severity.size());
      if (message.starts_with("skipping missing configuration file")) continue;  // postgresql.auto.conf
      out.push_back(message.substr(0, message.find(" in file \"/proc/")));
    }
  }
  if (out.empty()) out.push_back(fmt::format("postgres {}: {}", failure.status.describe(), trim(failure.output)));
  return out;
}

// The parameter that a message is about, in lower case. Empty if it names none.
std::string named_parameter(std::string_view message) {
  constexpr std::string_view kPrefix = "parameter \"";
  const size_t prefix = message.find(kPrefix);
  if (prefix == std::string_view::npos) return {};
  message.remove_prefix(prefix + kPrefix.size());
  return lower(message.substr(0, message.find('"')));
}

class ParameterCheck {
 public:
  ParameterCheck(net::Loop& loop, const Install& install, std::string directory, BootTime deadline)
      : loop_(loop), install_(install), directory_(std::move(directory)), deadline_(deadline) {}

  void add(const std::string& name, std::string value) {
    const std::string folded = lower(name);
    const bool directive = folded == "include" || folded == "include_dir" || folded == "include_if_exists";
    if (name.size() + value.size() > kLongestArgument) {
      checked_.warnings.push_back(fmt::format("a parameter was left out: {} is longer than {} bytes",
                                              log::quoted(name.substr(0, 100)), kLongestArgument));
    } else if (directive || !is_valid_in_file(name, value)) {
      checked_.warnings.push_back(
          fmt::format("a parameter was left out: {} is not valid in a configuration file", log::quoted(name)));
    } else {
      // Without its library, a custom parameter accepts any value.
      const bool needs_check = name.find('.') == std::string::npos && !is_own_setting(name);
      (needs_check ? unchecked_ : checked_.good).emplace(name, std::move(value));
    }
  }

  Task<Result<CheckedParameters>> run() {
    for (;;) {
      const auto errors = co_await errors_of_first(unchecked_.size());
      if (!errors) co_return std::unexpected(errors.error());
      if (errors->empty()) break;
      if (remove_named(*errors)) continue;
      const auto removed = co_await remove_unnamed(errors->front());
      if (!removed) co_return std::unexpected(removed.error());
      if (!*removed) break;
    }
    checked_.good.merge(unchecked_);
    co_return std::move(checked_);
  }

 private:
  // For a file, postgres reports all unknown names at once, or else all invalid values. Empty: it accepts the first
  // `count` parameters.
  Task<Result<Messages>> errors_of_first(size_t count) {
    net::ProcessSpec spec;
    spec.argv = {install_.program("postgres"), "-D", directory_, "-C", "port", "-c", "config_file=/proc/self/fd/0"};
    spec.argv.insert(spec.argv.end(), {"-c", "log_min_messages=warning"});  // the file's value is still checked
    for (auto each = unchecked_.begin(); count-- > 0; ++each) spec.input += setting_line(each->first, each->second);
    spec.env = {{"LC_ALL", "C"}};
    spec.capture_bytes = kLongestReport;
    auto ran = co_await net::run_process(loop_, std::move(spec), deadline_);
    if (!ran) co_return std::unexpected(std::move(ran.error()).context("while checking parameters"));
    co_return ran->status.success() ? Messages() : error_messages(*ran);
  }

  void warn(std::string_view name, std::string_view message) {
    checked_.warnings.push_back(fmt::format("parameter {} was left out: {}", name, message));
    checked_.names[checked_.warnings.back()] = name;
  }

  bool remove_named(const Messages& errors) {
    std::map<std::string, std::string_view> by_name;
    for (const std::string& message : errors) by_name.emplace(named_parameter(message), message);
    return 0 < std::erase_if(unchecked_, [&](const auto& parameter) {
             const auto error = by_name.find(lower(parameter.first));
             if (error != by_name.end()) warn(parameter.first, error->second);
             return error != by_name.end();
           });
  }

  // The shortest list that is refused ends with the cause. False: postgres refuses even the empty list.
  Task<Result<bool>> remove_unnamed(std::string message) {
    size_t low = 0;
    size_t high = unchecked_.size();
    while (low < high) {
      const size_t middle = (low + high) / 2;
      const auto errors = co_await errors_of_first(middle);
      if (!errors) co_return std::unexpected(errors.error());
      if (errors->empty()) {
        low = middle + 1;
      } else {
        high = middle;
        message = errors->front();
      }
    }
    if (high == 0) {
      checked_.warnings.push_back("the parameters could not be checked: " + message);
      co_return false;
    }
    const auto cause = std::next(unchecked_.begin(), static_cast<ptrdiff_t>(high) - 1);
    warn(cause->first, message);
    unchecked_.erase(cause);
    co_return true;
  }

  net::Loop& loop_;
  const Install& install_;
  std::string directory_;
  BootTime deadline_;
  std::map<std::string, std::string> unchecked_;
  CheckedParameters checked_;
};

}  // namespace

Task<Result<CheckedParameters>> check_parameters(net::Loop& loop, const Install& install, std::string directory,
                                                 std::map<std::string, std::string> parameters, BootTime deadline) {
  ParameterCheck check(loop, install, std::move(directory), deadline);
  for (auto& [name, value] : parameters) check.add(name, std::move(value));
  co_return co_await check.run();
}

}  // namespace pgdba::pg
