#include "agent/failsafe_api.h"

#include <algorithm>

#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "wire/failsafe_json.h"

namespace pgdba::agent {

std::string FailsafeApi::path() const {
  return local_.settings().layout.in_state("failsafe-consent");
}

Duration FailsafeApi::load() {
  const auto text = os::read_data_file(path());
  if (!text && text.error().code == Errc::not_found) return {};
  const int64_t ms = text ? parse_int(trim(*text)).value_or(0) : 0;
  const bool valid = ms > 0 && ms <= to_ms(24h);
  if (!valid) log::warning("failsafe", "could not read {}; assuming a consent that lasts for ttl", path());
  recorded_ = valid ? Duration(std::chrono::milliseconds(ms)) : node_.dynamic().timings.ttl;
  return recorded_;
}

Task<void> FailsafeApi::run() {
  for (;;) {
    co_await requested_.wait_for(1s);
    const Duration wanted = core_->status(loop_.now()).failsafe_consent;
    if (wanted == recorded_) continue;
    recorded_ = std::min(recorded_, wanted);
    std::function<Result<void>()> store = [file = path(), ms = to_ms(wanted)] {
      return ms == 0 ? os::remove_durably(file) : os::write_durably(file, std::to_string(ms) + "\n");
    };
    const Result<void> stored = co_await loop_.offload<Result<void>>(std::move(store));
    if (stored) recorded_ = wanted;
    if (!stored && stored.error().text != problem_)
      log::error("failsafe", "could not record the consent: {}", stored.error().text);
    problem_ = stored ? "" : stored.error().text;
  }
}

bool FailsafeApi::takes(const net::Request& request) {
  return request.method == "POST" &&
         wire::route(request.method, wire::parse_target(request.target).path) == wire::Route::post_failsafe;
}

Task<net::Response> FailsafeApi::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  const bool json = wire::is_json_content_type(net::find_header(request.headers, "Content-Type").value_or(""));
  const auto parsed = wire::parse_consent_request(rest::body_of(request));
  if (!parsed) co_return rest::render(parsed.error(), json);
  const bool was_active = core_->status(loop_.now()).failsafe_active;
  const model::ConsentReply reply = core_->consent(*parsed, loop_.now());
  if (reply != model::ConsentReply::accepted) co_return rest::render(wire::consent_answer(reply), json);
  if (!was_active)
    log::info("failsafe", "{} requests to remain the leader without etcd; consenting", log::quoted(parsed->leader));

  const Duration needed = core_->status(loop_.now()).failsafe_consent;
  const BootTime deadline = loop_.after(model::kFailsafeRequestTimeout * 3 / 4);
  requested_.notify();
  while (recorded_ < needed && loop_.now() < deadline) co_await loop_.sleep_for(5ms);
  if (recorded_ < needed) {
    const wire::RestAnswer failure{503, "could not record the consent: " + (problem_.empty() ? "timeout" : problem_),
                                   false};
    co_return rest::render(failure, json);
  }
  net::Response response = rest::render(wire::consent_answer(reply), false);
  if (const auto& answers = local_.reading().answers)
    response.headers.emplace_back("lsn", std::to_string(answers->flush_lsn.bytes));
  co_return response;
}

}  // namespace pgdba::agent
