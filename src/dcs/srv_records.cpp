#include "dcs/srv_records.h"

#include <fmt/format.h>
#include <netdb.h>
#include <resolv.h>

#include <algorithm>

namespace pgdba::dcs {

namespace {

// Returns "host:port" by priority.
std::vector<std::string> parse_srv_answer(const unsigned char* answer, int size) {
  constexpr int kPortOffset = 4, kTargetOffset = 6;
  ns_msg message{};
  if (ns_initparse(answer, size, &message) != 0) return {};
  std::vector<std::pair<unsigned, std::string>> records;
  for (int i = 0; i < ns_msg_count(message, ns_s_an); ++i) {
    ns_rr record{};
    if (ns_parserr(&message, ns_s_an, i, &record) != 0) break;
    if (record.type != ns_t_srv || record.rdlength <= kTargetOffset) continue;
    char host[NS_MAXDNAME];
    if (dn_expand(answer, answer + size, record.rdata + kTargetOffset, host, sizeof host) < 0 || host[0] == '\0')
      continue;
    records.emplace_back(ns_get16(record.rdata), fmt::format("{}:{}", host, ns_get16(record.rdata + kPortOffset)));
  }
  std::ranges::sort(records);
  std::vector<std::string> out;
  for (auto& record : records) out.push_back(std::move(record.second));
  return out;
}

}  // namespace

Result<SrvRecords> look_up_srv(const EtcdOptions& options) {
  const auto record_name = [&](std::string_view service) {
    return fmt::format("_etcd{}{}{}._tcp.{}", service, options.srv_suffix.empty() ? "" : "-", options.srv_suffix,
                       options.srv_domain);
  };
  std::vector<unsigned char> answer(NS_MAXMSG);
  for (std::string_view service : {"-client-ssl", "-client", "-ssl", "", "-server-ssl", "-server"}) {
    const std::string name = record_name(service);
    const int size = res_search(name.c_str(), ns_c_in, ns_t_srv, answer.data(), NS_MAXMSG);
    // A temporary failure must not select a later name, which may be one without TLS.
    if (size < 0 && h_errno == TRY_AGAIN)
      return fail(Errc::unavailable, fmt::format("the DNS query failed; check it with `dig SRV {}`", name));
    if (size < 0) continue;
    SrvRecords out;
    out.peers = service.starts_with("-server");
    const bool tls = service.ends_with("-ssl") || (options.srv_requires_tls && !out.peers);
    for (const std::string& address : parse_srv_answer(answer.data(), std::min(size, NS_MAXMSG)))
      out.urls.push_back((tls ? "https://" : "http://") + address);
    if (!out.urls.empty()) return out;
  }
  return fail(Errc::not_found,
              fmt::format("there are no SRV records; check them with `dig SRV {}`", record_name("-client")));
}

}  // namespace pgdba::dcs
