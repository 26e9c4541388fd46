#include "agent/ui/film_file.h"

#include <functional>
#include <utility>

#include "net/log.h"
#include "os/durable.h"

namespace pgdba::agent::ui {

std::string film_path(const pg::Layout& layout) {
  return layout.in_state("film.json");
}

void load_film(const pg::Layout& layout, Film& film) {
  auto text = os::read_data_file(film_path(layout));
  if (!text) return;
  if (auto json = wire::parse_json_value(*text)) film.load(*json);
}

Task<void> save_film(net::Loop& loop, std::string path, std::string text) {
  std::function<std::string()> write = [path = std::move(path), text = std::move(text)] {
    auto written = os::write_durably(path, text);
    return written ? std::string() : written.error().text;
  };
  const std::string problem = co_await loop.offload(std::move(write));
  if (!problem.empty()) log::warning("ui", "could not save the failover timeline: {}", problem);
}

}  // namespace pgdba::agent::ui
