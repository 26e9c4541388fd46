#include "ops/yaml_source.h"

#include <iostream>

#include "os/files.h"
#include "os/identity.h"

namespace pgdba::ops {

Outcome<conf::YamlSource> read_yaml_source(const std::string& file) {
  if (file == "-") {
    std::string text(conf::kMaxYaml + 1, '\0');
    std::cin.read(text.data(), static_cast<std::streamsize>(text.size()));
    text.resize(static_cast<size_t>(std::cin.gcount()));
    return conf::YamlSource{"stdin", std::move(text)};
  }
  const os::ActAsCaller caller;
  auto text = os::read_file(file, conf::kMaxYaml);
  if (!text) return std::unexpected(as_failure(text.error()));
  return conf::YamlSource{file, std::move(*text)};
}

}  // namespace pgdba::ops
