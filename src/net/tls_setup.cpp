#include "net/tls_setup.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

namespace pgdba::net {

std::optional<CertificateError> use_certificate(ssl_ctx_st* context, const std::string& cert_file,
                                                const std::string& key_file) {
  ERR_clear_error();
  if (SSL_CTX_use_certificate_chain_file(context, cert_file.c_str()) != 1) return CertificateError{false, cert_file};
  const std::string& key = key_file.empty() ? cert_file : key_file;
  ERR_clear_error();
  if (SSL_CTX_use_PrivateKey_file(context, key.c_str(), SSL_FILETYPE_PEM) != 1) return CertificateError{true, key};
  // OpenSSL accepts a key of another type than the certificate, as the key of a second certificate.
  if (SSL_CTX_check_private_key(context) != 1) {
    ERR_clear_error();
    ERR_raise(ERR_LIB_X509, X509_R_KEY_TYPE_MISMATCH);
    return CertificateError{true, key};
  }
  return std::nullopt;
}

void verify_client_certificates(ssl_ctx_st* context, bool required) {
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | (required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0), nullptr);
}

}  // namespace pgdba::net
