// Reloads renewed certificates in running programs: the next connection uses the new files.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "net/tls.h"

struct x509_st;

namespace pgdba::net {

// Whether files have changed since they were read.
class TlsFiles {
 public:
  explicit TlsFiles(std::vector<std::string> paths) : paths_(std::move(paths)), read_(look()) {}
  // Stays true until read() is called after a successful load, because the key may be written after its certificate.
  [[nodiscard]] bool changed() const { return look() != read_; }
  void read() { read_ = look(); }

 private:
  [[nodiscard]] std::string look() const;
  std::vector<std::string> paths_;
  std::string read_;
};

// A client's settings, and the context of the files as they are now. What does not load leaves the last one in force.
class TlsClient {
 public:
  static Result<std::shared_ptr<TlsClient>> make(TlsClientOptions options);
  std::shared_ptr<TlsContext> context();

 private:
  TlsClient(TlsClientOptions options, TlsFiles files) : options_(std::move(options)), files_(std::move(files)) {}
  TlsClientOptions options_;
  TlsFiles files_;
  std::shared_ptr<TlsContext> context_;
};

// The expiry of the context's own certificate and the earliest expiry of its CA certificates; nullopt if there is none.
struct TlsEnds {
  std::optional<WallTime> certificate, authority;
};
TlsEnds ends_of(TlsContext& tls);
std::optional<WallTime> certificate_end(const x509_st* certificate);

}  // namespace pgdba::net
