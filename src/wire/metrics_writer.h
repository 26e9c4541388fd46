// Writes the Prometheus text exposition format.
#pragma once

#include <fmt/format.h>

#include <string>
#include <utility>
#include <vector>

#include "wire/own_metrics.h"

namespace pgdba::wire {

class MetricsWriter {
 public:
  using Labels = std::vector<std::pair<std::string_view, std::string>>;

  // Starts the family of the following values, unless it is the current one.
  void family(std::string_view name, std::string_view help, std::string_view type = "gauge") {
    if (name != name_) out_ += fmt::format("# HELP {0} {1}\n# TYPE {0} {2}\n", name, help, type);
    name_ = name;
  }
  void family(const Metric& metric) { family(metric.name, metric.help, metric.type); }

  template <class Number>
  void value(const Labels& labels, const Number& number, std::string_view opening = "{") {
    out_ += name_;
    for (const auto& [name, text] : labels) {
      out_ += fmt::format("{}{}=\"", std::exchange(opening, ","), name);
      for (const char c : text) {
        if (c == '\\' || c == '"' || c == '\n') out_ += '\\';
        out_ += c == '\n' ? 'n' : c;
      }
      out_ += '"';
    }
    out_ += fmt::format("{} {}\n", labels.empty() ? "" : "}", number);
  }
  std::string take() { return std::move(out_); }

 private:
  std::string out_, name_;
};

}  // namespace pgdba::wire
