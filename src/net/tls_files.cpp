#include "net/tls_files.h"

#include <fmt/format.h>
#include <openssl/ssl.h>
#include <sys/stat.h>

#include <algorithm>
#include <ctime>

#include "net/tls_impl.h"

namespace pgdba::net {

TlsEnds ends_of(TlsContext& tls) {
  SSL_CTX* context = tls.impl().context.native_handle();
  TlsEnds out;
  if (const X509* own = SSL_CTX_get0_certificate(context)) out.certificate = certificate_end(own);
  const STACK_OF(X509_OBJECT)* known = X509_STORE_get0_objects(SSL_CTX_get_cert_store(context));
  for (int i = 0; i < sk_X509_OBJECT_num(known); ++i) {
    const X509* authority = X509_OBJECT_get0_X509(sk_X509_OBJECT_value(known, i));
    const auto end = authority == nullptr ? std::nullopt : certificate_end(authority);
    if (end) out.authority = std::min(out.authority.value_or(*end), *end);
  }
  return out;
}

std::string TlsFiles::look() const {
  std::string out;
  for (const std::string& path : paths_) {
    struct stat file{};
    if (!path.empty() && ::stat(path.c_str(), &file) == 0)
      out += fmt::format("{} {} {}.{};", file.st_ino, file.st_size, file.st_mtim.tv_sec, file.st_mtim.tv_nsec);
  }
  return out;
}

Result<std::shared_ptr<TlsClient>> TlsClient::make(TlsClientOptions options) {
  TlsFiles files({options.ca_file, options.cert_file, options.key_file});
  std::shared_ptr<TlsClient> out(new TlsClient(std::move(options), std::move(files)));
  auto context = TlsContext::client(out->options_);
  if (!context) return std::unexpected(context.error());
  out->context_ = std::move(*context);
  return out;
}

std::shared_ptr<TlsContext> TlsClient::context() {
  if (!files_.changed()) return context_;
  TlsFiles now = files_;
  now.read();  // before they are loaded: a change in between is one for the next time
  if (auto context = TlsContext::client(options_)) {
    context_ = std::move(*context);
    files_ = std::move(now);
  }
  return context_;
}

std::optional<WallTime> certificate_end(const x509_st* certificate) {
  std::tm time{};
  if (certificate == nullptr || ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &time) != 1) return std::nullopt;
  return WallTime(std::chrono::seconds(::timegm(&time)));
}

}  // namespace pgdba::net
