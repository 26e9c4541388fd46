// The records for recovery from a loss of etcd's data. Members store them on disk, and publish them in etcd after a
// loss.
#include "wire/record_json.h"

#include <fmt/format.h>

#include "base/text.h"
#include "wire/cluster_json.h"
#include "wire/json_tools.h"

namespace pgdba::wire {

namespace {

constexpr int64_t kVersion = 1;

void check_version(Fields& f) {
  const int64_t version = f.integer("version", 1);
  if (f.ok() && version > kVersion) {
    f.wrong("version", fmt::format("{} is newer than the supported version {}: run a newer pgdba on this member",
                                   version, kVersion));
  }
}

// As text: JSON readers in other languages round numbers of this size.
uint64_t system_id(Fields& f) {
  const std::string text = f.text("system_id", "0");
  if (text.empty() || text.size() > 20 || text.find_first_not_of("0123456789") != std::string::npos)
    f.wrong("system_id", "is not a number");
  return std::strtoull(text.c_str(), nullptr, 10);
}

std::set<std::string> names(Fields& f, const js::object& object, std::string_view name) {
  std::set<std::string> out;
  const js::value* list = find(object, name);
  if (!list) return out;
  if (!list->is_array()) {
    f.wrong(name, "is not a list");
    return out;
  }
  for (const js::value& item : list->get_array()) {
    if (!item.is_string()) {
      f.wrong(name, "must contain only names");
      return out;
    }
    out.emplace(view(item.get_string()));
  }
  return out;
}

void write_names(JsonWriter& w, std::string_view name, const std::set<std::string>& all) {
  w.key(name).begin_array();
  for (const std::string& each : all) w.text(each);
  w.end_array();
}

std::optional<model::Position> read_position(Fields& f, std::string_view name) {
  const js::object* inner = f.object(name);
  if (inner == nullptr) return std::nullopt;
  Fields fields(*inner);
  const model::Position position{fields.integer("term"), fields.timeline("tli"), fields.lsn("lsn").value_or(Lsn{})};
  if (auto read = fields.result(true); !read) f.wrong(name, read.error().text);
  return position;
}

void write_position(JsonWriter& w, std::string_view name, const model::Position& position) {
  w.key(name).begin_object().integer("term", position.term).unsigned_integer("tli", position.timeline);
  w.text("lsn", format_lsn(position.lsn)).end_object();
}

using Timelines = std::map<uint32_t, model::TimelineRecord>;

Timelines read_timelines(Fields& f) {
  Timelines timelines;
  if (const js::object* all = f.object("timelines")) {
    for (const js::key_value_pair& each : *all) {
      const std::string_view name(each.key().data(), each.key().size());
      auto number = parse_int(name);
      auto read = parse_timeline(to_json(each.value()));
      if (!number || *number <= 0 || *number > UINT32_MAX || !read) {
        f.wrong("timelines", fmt::format("{} cannot be read", name));
        break;
      }
      timelines[static_cast<uint32_t>(*number)] = std::move(*read);
    }
  }
  return timelines;
}

void write_timelines(JsonWriter& w, const Timelines& timelines) {
  w.key("timelines").begin_object();
  for (const auto& [number, each] : timelines) w.raw(fmt::format("{}", number), format_timeline(each));
  w.end_object();
}

}  // namespace

Result<model::DataWord> parse_data_word(std::string_view text) {
  auto object = parse_json_object(text, kMaxValue);
  if (!object) return std::unexpected(object.error());
  Fields f(*object);
  check_version(f);
  model::DataWord word;
  word.system_id = system_id(f);
  word.position = read_position(f, "position");
  word.nonce = f.text("nonce");
  word.may_lead = f.boolean("may_lead", true);
  word.run_id = f.text("run_id");
  word.term = f.integer("term");
  word.leader = f.text("leader");
  word.members = names(f, *object, "members");
  word.timelines = read_timelines(f);
  return f.result(std::move(word));
}

std::string format_data_word(const model::DataWord& word) {
  JsonWriter w;
  w.begin_object().integer("version", kVersion).text("system_id", fmt::format("{}", word.system_id));
  if (word.position) write_position(w, "position", *word.position);
  w.text("nonce", word.nonce).boolean("may_lead", word.may_lead).text("run_id", word.run_id);
  w.integer("term", word.term).text("leader", word.leader);
  write_names(w, "members", word.members);
  if (!word.timelines.empty()) write_timelines(w, word.timelines);
  w.end_object();
  return w.take();
}

Result<model::ClusterRecord> parse_cluster_record(std::string_view text) {
  auto object = parse_json_object(text, kMaxValue);
  if (!object) return std::unexpected(object.error());
  Fields f(*object);
  check_version(f);
  if (auto known = f.result(true); !known) return fail(Errc::conflict, known.error().text);
  model::ClusterRecord record;
  record.system_id = system_id(f);
  record.term = f.integer("term");
  record.leader = f.text("leader");
  record.members = names(f, *object, "members");
  record.timelines = read_timelines(f);
  record.acknowledged = read_position(f, "acknowledged").value_or(model::Position{});
  return f.result(std::move(record));
}

std::string format_cluster_record(const model::ClusterRecord& record) {
  JsonWriter w;
  w.begin_object().integer("version", kVersion).text("system_id", fmt::format("{}", record.system_id));
  w.integer("term", record.term).text("leader", record.leader);
  write_names(w, "members", record.members);
  write_timelines(w, record.timelines);
  if (record.acknowledged.timeline != 0) write_position(w, "acknowledged", record.acknowledged);
  w.end_object();
  return w.take();
}

}  // namespace pgdba::wire
