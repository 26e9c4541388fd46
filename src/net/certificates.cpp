#include "net/certificates.h"

#include <fmt/format.h>
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include <memory>

#include "net/tls_files.h"

namespace pgdba::net {

namespace {

constexpr std::string_view kAuthorityName = "pgdba authority ";

template <class T, void (*Free)(T*)>
struct Deleter {
  void operator()(T* object) const { Free(object); }
};
void free_bio(BIO* bio) {
  BIO_free(bio);
}
using Key = std::unique_ptr<EVP_PKEY, Deleter<EVP_PKEY, EVP_PKEY_free>>;
using Certificate = std::unique_ptr<X509, Deleter<X509, X509_free>>;
using Bio = std::unique_ptr<BIO, Deleter<BIO, free_bio>>;
using Extension = std::unique_ptr<X509_EXTENSION, Deleter<X509_EXTENSION, X509_EXTENSION_free>>;

std::unexpected<Error> openssl_error(std::string_view what) {
  char text[256] = "unknown";
  if (const unsigned long code = ERR_get_error()) ERR_error_string_n(code, text, sizeof text);
  ERR_clear_error();
  return fail(Errc::invalid, fmt::format("{}: {}", what, text));
}

std::string text_of(const Bio& bio) {
  char* data = nullptr;
  const long size = BIO_get_mem_data(bio.get(), &data);
  return {data, static_cast<size_t>(size)};
}

Bio reader(std::string_view text) {
  return Bio(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}

Certificate read_certificate(std::string_view text) {
  return Certificate(PEM_read_bio_X509(reader(text).get(), nullptr, nullptr, nullptr));
}

Key read_key(const Secret& text) {
  return Key(PEM_read_bio_PrivateKey(reader(text.reveal()).get(), nullptr, nullptr, nullptr));
}

bool extend(X509* certificate, X509* issuer, int kind, const std::string& value) {
  X509V3_CTX context;
  X509V3_set_ctx_nodb(&context);
  X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
  const Extension extension(X509V3_EXT_conf_nid(nullptr, &context, kind, value.c_str()));
  return extension && X509_add_ext(certificate, extension.get(), -1) == 1;
}

// Without extensions and signature. Valid since an hour ago, for servers whose clocks differ.
Certificate begin_certificate(const std::string& name, EVP_PKEY* key, int days) {
  Certificate out(X509_new());
  unsigned char serial[16];
  if (!out || RAND_bytes(serial, sizeof serial) != 1) return {};
  serial[0] &= 0x7f;
  const std::unique_ptr<BIGNUM, Deleter<BIGNUM, BN_free>> number(BN_bin2bn(serial, sizeof serial, nullptr));
  X509_NAME* subject = X509_get_subject_name(out.get());
  const bool good = number && BN_to_ASN1_INTEGER(number.get(), X509_get_serialNumber(out.get())) != nullptr &&
                    X509_set_version(out.get(), X509_VERSION_3) == 1 &&
                    X509_gmtime_adj(X509_getm_notBefore(out.get()), -3600) != nullptr &&
                    X509_time_adj_ex(X509_getm_notAfter(out.get()), days, 0, nullptr) != nullptr &&
                    X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8,
                                               reinterpret_cast<const unsigned char*>(name.c_str()), -1, -1, 0) == 1 &&
                    X509_set_pubkey(out.get(), key) == 1;
  return good ? std::move(out) : Certificate{};
}

// A name has at most 64 characters, a cluster's 40.
Result<std::string> certify_authority(const std::string& cluster, EVP_PKEY* key) {
  const Certificate out = begin_certificate(std::string(kAuthorityName) + cluster, key, kAuthorityDays);
  if (!out || X509_set_issuer_name(out.get(), X509_get_subject_name(out.get())) != 1 ||
      !extend(out.get(), out.get(), NID_basic_constraints, "critical,CA:TRUE,pathlen:0") ||
      !extend(out.get(), out.get(), NID_key_usage, "critical,keyCertSign,cRLSign") ||
      !extend(out.get(), out.get(), NID_subject_key_identifier, "hash") ||
      X509_sign(out.get(), key, EVP_sha256()) == 0) {
    return openssl_error("cannot create the certificate authority");
  }
  return certificate_text(out.get());
}

std::string name_in(X509* certificate) {
  char text[256] = {};
  X509_NAME_get_text_by_NID(X509_get_subject_name(certificate), NID_commonName, text, sizeof text);
  return text;
}

}  // namespace

Result<KeyPair> make_key_pair() {
  const Key key(EVP_EC_gen("P-256"));
  const Bio secret(BIO_new(BIO_s_mem())), open(BIO_new(BIO_s_mem()));
  if (!key || !secret || !open ||
      PEM_write_bio_PrivateKey(secret.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) != 1 ||
      PEM_write_bio_PUBKEY(open.get(), key.get()) != 1) {
    return openssl_error("cannot create a key");
  }
  return KeyPair{Secret(text_of(secret)), text_of(open)};
}

Result<Authority> make_authority(const std::string& cluster) {
  auto pair = make_key_pair();
  if (!pair) return std::unexpected(pair.error());
  const Key key = read_key(pair->private_key);
  if (!key) return openssl_error("cannot read the new key");
  auto text = certify_authority(cluster, key.get());
  if (!text) return std::unexpected(text.error());
  return Authority{std::move(pair->private_key), std::move(*text)};
}

bool contains_authority(std::string_view bundle, const std::string& cluster) {
  const Bio input = reader(bundle);
  while (const Certificate one{PEM_read_bio_X509(input.get(), nullptr, nullptr, nullptr)}) {
    if (name_in(one.get()) == std::string(kAuthorityName) + cluster) return true;
  }
  ERR_clear_error();
  return false;
}

Result<Authority> renew_authority(const Authority& authority) {
  const Certificate before = read_certificate(authority.certificate);
  const Key key = read_key(authority.key);
  const std::string name = before ? name_in(before.get()) : "";
  if (!key || !name.starts_with(kAuthorityName)) return openssl_error("cannot read the CA certificate and key");
  auto text = certify_authority(name.substr(kAuthorityName.size()), key.get());
  if (!text) return std::unexpected(text.error());
  return Authority{authority.key, std::move(*text)};
}

bool succeeds(std::string_view fresh, std::string_view certificate) {
  const Certificate after = read_certificate(fresh), before = read_certificate(certificate);
  if (!after || !before) return false;
  EVP_PKEY* key = X509_get0_pubkey(before.get());
  return EVP_PKEY_eq(X509_get0_pubkey(after.get()), key) == 1 && X509_verify(after.get(), key) == 1 &&
         X509_NAME_cmp(X509_get_subject_name(after.get()), X509_get_subject_name(before.get())) == 0 &&
         net::certificate_end(after.get()) > net::certificate_end(before.get());
}

Result<std::string> public_key_of(std::string_view certificate) {
  const Certificate read = read_certificate(certificate);
  const Bio out(BIO_new(BIO_s_mem()));
  if (!read || !out || PEM_write_bio_PUBKEY(out.get(), X509_get0_pubkey(read.get())) != 1)
    return openssl_error("invalid certificate");
  return text_of(out);
}

bool is_due(std::string_view certificate, WallTime now) {
  const Certificate read = read_certificate(certificate);
  const auto end = read ? net::certificate_end(read.get()) : std::nullopt;
  int days = 0, seconds = 0;
  if (!end || ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(read.get()), X509_get0_notAfter(read.get())) != 1)
    return true;
  return *end - now <= (std::chrono::hours(24) * days + std::chrono::seconds(seconds)) / 3;
}

Result<std::string> sign_server(const Authority& authority, const std::string& public_key, const std::string& name,
                                const std::string& address, int days, CertificateUse use,
                                const std::set<std::string>& more_names) {
  const Certificate issuer = read_certificate(authority.certificate);
  const Key signer = read_key(authority.key);
  const Key key(PEM_read_bio_PUBKEY(reader(public_key).get(), nullptr, nullptr, nullptr));
  if (!issuer || !signer) return openssl_error("cannot read the CA certificate and key");
  if (!key) return openssl_error("invalid public key");
  const Certificate out = begin_certificate(name, key.get(), days);
  std::string names;
  for (const std::string& each : server_dns_names(name, more_names)) names += fmt::format("DNS:{},", each);
  names += fmt::format("IP:{},IP:127.0.0.1", address);
  if (out && net::certificate_end(out.get()) > net::certificate_end(issuer.get()))
    X509_set1_notAfter(out.get(), X509_get0_notAfter(issuer.get()));
  if (!out || X509_set_issuer_name(out.get(), X509_get_subject_name(issuer.get())) != 1 ||
      !extend(out.get(), issuer.get(), NID_basic_constraints, "critical,CA:FALSE") ||
      !extend(out.get(), issuer.get(), NID_key_usage, "critical,digitalSignature") ||
      !extend(out.get(), issuer.get(), NID_ext_key_usage,
              use == CertificateUse::server_only ? "serverAuth" : "serverAuth,clientAuth") ||
      !extend(out.get(), issuer.get(), NID_authority_key_identifier, "keyid") ||
      !extend(out.get(), issuer.get(), NID_subject_alt_name, names) ||
      X509_sign(out.get(), signer.get(), EVP_sha256()) == 0) {
    return openssl_error("cannot sign a certificate for " + name);
  }
  return certificate_text(out.get());
}

std::set<std::string> server_dns_names(const std::string& name, std::set<std::string> more_names) {
  more_names.insert({name, "localhost"});
  return more_names;
}

Result<std::set<std::string>> dns_names_of(std::string_view certificate) {
  const Certificate read = read_certificate(certificate);
  if (!read) return openssl_error("invalid certificate");
  const std::unique_ptr<GENERAL_NAMES, Deleter<GENERAL_NAMES, GENERAL_NAMES_free>> names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(read.get(), NID_subject_alt_name, nullptr, nullptr)));
  std::set<std::string> out;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type != GEN_DNS) continue;
    out.emplace(reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.dNSName)),
                static_cast<size_t>(ASN1_STRING_length(name->d.dNSName)));
  }
  return out;
}

Result<std::string> certificate_text(const X509* certificate) {
  const Bio out(BIO_new(BIO_s_mem()));
  if (!out || certificate == nullptr || PEM_write_bio_X509(out.get(), certificate) != 1)
    return openssl_error("cannot write a certificate");
  return text_of(out);
}

std::string sha256_hex(std::string_view bytes) {
  unsigned char digest[EVP_MAX_MD_SIZE];
  unsigned int size = 0;
  if (EVP_Digest(bytes.data(), bytes.size(), digest, &size, EVP_sha256(), nullptr) != 1) return {};
  std::string out;
  for (unsigned int i = 0; i < size; ++i) out += fmt::format("{:02x}", digest[i]);
  return out;
}

Result<std::string> fingerprint(std::string_view certificate) {
  const Certificate read = read_certificate(certificate);
  unsigned char* der = nullptr;
  const int size = read ? i2d_X509(read.get(), &der) : -1;
  if (size <= 0) return openssl_error("invalid certificate");
  std::string out = sha256_hex({reinterpret_cast<const char*>(der), static_cast<size_t>(size)});
  OPENSSL_free(der);
  return out;
}

Result<WallTime> certificate_ends(std::string_view certificate) {
  const Certificate read = read_certificate(certificate);
  const auto end = read ? net::certificate_end(read.get()) : std::nullopt;
  if (!end) return openssl_error("invalid certificate");
  return *end;
}

}  // namespace pgdba::net
