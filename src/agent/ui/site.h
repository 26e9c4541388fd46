// The routes below /ui: the page, its files, its film, its events, and the two buttons that another member has to
// answer.
//
// Every change is a POST to the REST API, so the API's rules, errors and messages apply.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "agent/rest/api.h"
#include "agent/rest/node.h"
#include "agent/ui/film.h"
#include "agent/ui/live.h"

namespace pgdba::agent::ui {

// A file of src/agent/ui/page/ or of the chart library, built into the program.
struct Page {
  std::string_view name;
  std::string_view text;
};
const Page* find_page(std::string_view name);  // nullptr: there is none

class Site {
 public:
  Site(net::Loop& loop, rest::Node& node, rest::Api& api, HealthMonitor& health, const Film& film,
       Transactions::Target postgres)
      : node_(node), api_(api), film_(film), live_(loop, node, health, film, std::move(postgres)) {}
  Site(const Site&) = delete;
  Site& operator=(const Site&) = delete;

  static bool takes(const net::Request& request);
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);
  std::optional<net::Response> refuse_early(const net::Request& head, const net::PeerAddress& peer) const;
  std::optional<net::HttpStream> stream(const net::Request& request);
  void close_unused_connection() { live_.close_unused_connection(); }

 private:
  Task<net::Response> change(const net::Request& request, const net::PeerAddress& peer);
  [[nodiscard]] std::string film_json() const;

  rest::Node& node_;
  rest::Api& api_;
  const Film& film_;
  Live live_;
};

}  // namespace pgdba::agent::ui
