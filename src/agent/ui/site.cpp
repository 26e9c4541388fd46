#include "agent/ui/site.h"

#include <fmt/format.h>

#include "agent/rest/access.h"
#include "base/text.h"
#include "wire/rest_cluster.h"

namespace pgdba::agent::ui {

namespace {

constexpr std::string_view kRoot = "/ui";
constexpr std::string_view kMembers = "/ui/members/";
constexpr Duration kReinitBudget = 30s;

// Nothing from elsewhere, nothing inline: a name or an error text that became markup could still do nothing.
constexpr std::string_view kPolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'";

std::string type_of(std::string_view name) {
  if (name.ends_with(".js")) return "text/javascript; charset=utf-8";
  if (name.ends_with(".css")) return "text/css; charset=utf-8";
  if (name.ends_with(".svg")) return "image/svg+xml";
  return "text/html; charset=utf-8";
}

net::Response plain(int status, std::string text) {
  net::Response response;
  response.status = status;
  response.headers = {{"Content-Type", "text/plain; charset=utf-8"}, {"X-Content-Type-Options", "nosniff"}};
  response.body = std::move(text);
  return response;
}

net::Response page_response(const Page& page) {
  net::Response response;
  response.headers = {{"Content-Type", type_of(page.name)},
                      {"Content-Security-Policy", std::string(kPolicy)},
                      {"X-Content-Type-Options", "nosniff"},
                      {"X-Frame-Options", "DENY"},
                      {"Referrer-Policy", "no-referrer"},
                      {"Cache-Control", "no-cache"}};  // the program may be a newer one next time
  response.body = page.text;
  return response;
}

}  // namespace

bool Site::takes(const net::Request& request) {
  const std::string_view path = request.path();
  return path == kRoot || path.starts_with("/ui/");
}

std::optional<net::HttpStream> Site::stream(const net::Request& request) {
  return request.path() == "/ui/events" ? live_.listen() : std::nullopt;
}

std::optional<net::Response> Site::refuse_early(const net::Request& head, const net::PeerAddress& peer) const {
  if (head.method == "GET" || head.method == "HEAD") return std::nullopt;
  return rest::refuse(head, peer, node_.settings().restapi, node_.cluster());
}

Task<net::Response> Site::answer(const net::Request& request, const net::PeerAddress& peer) {
  const std::string_view path = request.path();
  if (request.method == "POST") co_return co_await change(request, peer);
  if (request.method != "GET" && request.method != "HEAD") co_return plain(405, "method not allowed; use GET or POST");
  if (path == "/ui/film") co_return rest::json_response(film_json());
  if (path == "/ui/transactions") {
    const wire::JsonValue count = co_await live_.transactions();
    co_return rest::json_response(wire::format_json_value(count, JsonStyle::compact));
  }
  if (path == "/ui/events") {
    net::Response full = plain(503, "too many pages are open on this member; try another member");
    full.headers.emplace_back("Pgdba-Code", "too_many_pages");  // for the page's translation
    co_return full;
  }
  if (path == "/ui/") {  // the page's links are relative, for proxies that put it elsewhere
    net::Response there = plain(308, "");
    there.reason = "Permanent Redirect";
    there.headers.emplace_back("Location", "../ui");
    co_return there;
  }
  if (const Page* page = find_page(path == kRoot ? "index.html" : path.substr(kRoot.size() + 1)))
    co_return page_response(*page);
  co_return plain(404, "there is no such page");
}

// POST /ui/login only asks whether the password is right. POST /ui/members/NAME/restart and …/reinitialize are the
// requests of the REST API that only that member can answer; the page may not reach it, so this one passes them on,
// with the caller's password.
Task<net::Response> Site::change(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  const std::string_view path = request.path();
  if (path == "/ui/login") co_return plain(204, "");
  const size_t slash = path.rfind('/');
  const std::string_view order = path.substr(slash);
  if (!path.starts_with(kMembers) || slash < kMembers.size() || (order != "/restart" && order != "/reinitialize"))
    co_return plain(404, "there is no such action");
  const std::string name = percent_decode(path.substr(kMembers.size(), slash - kMembers.size()));
  net::Request passed;
  passed.method = "POST";
  passed.target = order;
  passed.body = request.body;
  for (const char* header : {"Authorization", "Content-Type"}) {
    if (auto value = net::find_header(request.headers, header)) passed.headers.emplace_back(header, *value);
  }
  if (name == node_.settings().name) {
    passed.headers.emplace_back("Content-Length", std::to_string(passed.body.size()));
    co_return co_await api_.answer(passed, peer);
  }
  const model::ClusterView* cluster = node_.cluster();
  if (cluster == nullptr || !cluster->members.contains(name))
    co_return plain(404, fmt::format("there is no member {}", name));
  const Duration budget = order == "/restart" ? node_.dynamic().primary_start_timeout + 10s : kReinitBudget;
  std::string api_url = cluster->members.at(name).value.api_url;
  auto answer = co_await node_.pass_on(std::move(api_url), std::move(passed), node_.now() + budget);
  if (!answer) co_return plain(504, fmt::format("{} did not respond: {}", name, answer.error().text));
  co_return plain(answer->status, std::move(answer->body));
}

std::string Site::film_json() const {
  const model::ClusterView* cluster = node_.cluster();
  wire::JsonValue out;
  out.set("films", film_.to_json());
  const std::string history = wire::format_history_answer(cluster != nullptr ? cluster->history : std::nullopt);
  auto lines = wire::parse_json_value(history);
  return wire::format_json_value(out.set("history", lines ? std::move(*lines) : wire::JsonValue::list()),
                                 JsonStyle::compact);
}

}  // namespace pgdba::agent::ui
