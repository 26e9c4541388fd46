#include "net/host_proof.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <memory>

#include "base/base64.h"

namespace pgdba::net {

namespace {

using SignatureContext = std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)>;

template <class T, class Read>
std::unique_ptr<T, void (*)(T*)> decode_pem(const std::string& text, Read read, void (*release)(T*)) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> input(BIO_new_mem_buf(text.c_str(), -1), BIO_free);
  pem_password_cb* no_prompt = [](char*, int, int, void*) { return -1; };
  return {input ? read(input.get(), nullptr, no_prompt, nullptr) : nullptr, release};
}

const unsigned char* octets_of(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

}  // namespace

Result<std::string> sign_message(const Secret& private_key, std::string_view message) {
  const auto key = decode_pem(private_key.reveal(), PEM_read_bio_PrivateKey, EVP_PKEY_free);
  const SignatureContext context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  std::string signature(1024, '\0');
  size_t size = signature.size();
  if (!key || !context || EVP_DigestSignInit(context.get(), nullptr, EVP_sha256(), nullptr, key.get()) != 1 ||
      EVP_DigestSign(context.get(), reinterpret_cast<unsigned char*>(signature.data()), &size, octets_of(message),
                     message.size()) != 1) {
    ERR_clear_error();
    return fail(Errc::invalid, "could not sign with the server's private key");
  }
  return base64_encode(signature.substr(0, size));
}

bool proves_host(const HostProof& proof, const ExpectedHost& host) {
  const auto authority = decode_pem(host.authority, PEM_read_bio_X509, X509_free);
  const auto certificate = decode_pem(proof.certificate, PEM_read_bio_X509, X509_free);
  const auto signature = base64_decode(proof.signature);
  const SignatureContext context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  X509* shown = certificate.get();
  const bool valid =
      authority && certificate && signature && context && X509_verify(shown, X509_get0_pubkey(authority.get())) == 1 &&
      X509_check_host(shown, host.name.data(), host.name.size(), 0, nullptr) == 1 &&
      X509_check_ip_asc(shown, host.address.c_str(), 0) == 1 &&
      (!host.client_use || X509_check_purpose(shown, X509_PURPOSE_SSL_CLIENT, 0) == 1) &&
      EVP_DigestVerifyInit(context.get(), nullptr, EVP_sha256(), nullptr, X509_get0_pubkey(shown)) == 1 &&
      EVP_DigestVerify(context.get(), octets_of(*signature), signature->size(), octets_of(proof.message),
                       proof.message.size()) == 1;
  ERR_clear_error();
  return valid;
}

}  // namespace pgdba::net
