#include "base/base64.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <limits>

namespace pgdba {

std::string base64_encode(std::string_view bytes) {
  std::string out((bytes.size() + 2) / 3 * 4, '\0');  // OpenSSL also writes the terminator
  EVP_EncodeBlock(reinterpret_cast<unsigned char*>(out.data()), reinterpret_cast<const unsigned char*>(bytes.data()),
                  static_cast<int>(bytes.size()));
  return out;
}

std::optional<std::string> base64_decode(std::string_view text) {
  if (text.empty()) return std::string();
  if (text.size() % 4 != 0 || text.size() > std::numeric_limits<int>::max()) return std::nullopt;
  std::string out(text.size() / 4 * 3, '\0');
  if (EVP_DecodeBlock(reinterpret_cast<unsigned char*>(out.data()), reinterpret_cast<const unsigned char*>(text.data()),
                      static_cast<int>(text.size())) < 0)
    return std::nullopt;
  out.resize(out.size() - (text.ends_with("==") ? 2 : text.ends_with('=') ? 1 : 0));
  // OpenSSL accepts surrounding white space, "=" in any position and stray bits. Only canonical text encodes to itself.
  std::string canonical = base64_encode(out);
  const bool same = canonical == text;
  OPENSSL_cleanse(canonical.data(), canonical.size());  // the text may be a key
  if (!same) return std::nullopt;
  return out;
}

}  // namespace pgdba
