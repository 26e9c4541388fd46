#include "deploy/config/member_tags.h"

#include "conf/patroni_yaml.h"
#include "net/log.h"
#include "os/files.h"
#include "wire/json_value.h"

namespace pgdba::deploy {

std::string keep_member_tags(const std::string& path, std::string generated) {
  const std::string current = os::read_file(path).value_or("");
  const std::string_view removed = kRemovedMemberTags.substr(kRemovedMemberTags.find('#'));  // the same in all versions
  if (current.find("tags") == std::string::npos || current.ends_with(removed)) return generated;
  const auto document = conf::yaml_to_json({path, current}).and_then([](const std::string& json) {
    return wire::parse_json_value(json);
  });
  if (!document) log::warning("config", "replacing an invalid file; set its tags again: {}", document.error().text);
  if (!document || (*document)["tags"].as_object() == nullptr) return generated;
  return generated + wire::format_yaml_value(wire::JsonValue().set("tags", (*document)["tags"]));
}

}  // namespace pgdba::deploy
