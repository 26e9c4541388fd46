// The OpenSSL settings that have the same meaning for HTTP and for the pooler. Protocol versions, ciphers, session
// resumption and key passwords do not: the pooler follows PgBouncer, and HTTP follows Patroni.
#pragma once

#include <optional>
#include <string>

struct ssl_ctx_st;

namespace pgdba::net {

struct CertificateError {
  bool in_key;  // otherwise in the certificate chain
  std::string file;
};

// Loads a PEM certificate chain and its key, which is read from `cert_file` if `key_file` is empty. After a failure,
// the reason is the first entry of OpenSSL's error queue.
std::optional<CertificateError> use_certificate(ssl_ctx_st* context, const std::string& cert_file,
                                                const std::string& key_file);

// Makes a server request a client certificate, and verify it if the client sends one.
void verify_client_certificates(ssl_ctx_st* context, bool required);

}  // namespace pgdba::net
