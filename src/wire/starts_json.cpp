// The value of pgdba/starts.
#include <cstdlib>

#include "wire/cluster_json.h"
#include "wire/json_tools.h"

namespace pgdba::wire {

namespace {

Result<model::PrimaryStart> parse_start(const js::value& value) {
  if (!value.is_object()) return fail(Errc::invalid, "starts: must contain only objects");
  Fields fields(value.get_object());
  model::PrimaryStart start;
  start.token = fields.text("token");
  if (start.token.empty() ||
      start.token.find_first_not_of("0123456789abcdefghijklmnopqrstuvwxyz.") != std::string::npos) {
    fields.wrong("token", "must consist of digits, lowercase letters and periods");
  }
  if (const int64_t boundary = fields.integer("boundary"); boundary != 0)
    start.boundary = static_cast<uint64_t>(boundary);
  start.timeline = fields.timeline("timeline");
  start.timeline_begin = fields.lsn("timeline_begin").value_or(Lsn{});
  start.reached = fields.lsn("reached").value_or(Lsn{});
  return fields.result(std::move(start));
}

}  // namespace

Result<model::PrimaryStarts> parse_starts(std::string_view text) {
  auto object = parse_json_object(text, kMaxValue);
  if (!object) return std::unexpected(object.error());
  const js::array* list = array_of(*object, "starts");
  if (list == nullptr) return fail(Errc::invalid, "starts: is not a list");
  model::PrimaryStarts starts;
  starts.system_id = std::strtoull(text_of(*object, "system_id").value_or("").c_str(), nullptr, 10);
  for (const js::value& value : *list) {
    auto start = parse_start(value);
    if (!start) return std::unexpected(start.error());
    starts.list.push_back(std::move(*start));
  }
  return starts;
}

std::string format_starts(const model::PrimaryStarts& starts) {
  JsonWriter w;
  w.begin_object().text("system_id", std::to_string(starts.system_id)).key("starts").begin_array();
  for (const model::PrimaryStart& start : starts.list) {
    w.begin_object().text("token", start.token);
    if (start.boundary) w.unsigned_integer("boundary", *start.boundary);
    w.unsigned_integer("timeline", start.timeline).text("timeline_begin", format_lsn(start.timeline_begin));
    w.text("reached", format_lsn(start.reached)).end_object();
  }
  w.end_array().end_object();
  return w.take();
}

}  // namespace pgdba::wire
