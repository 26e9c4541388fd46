#include "base/base64.h"

#include <gtest/gtest.h>

#include "base/random.h"

namespace pgdba {
namespace {

TEST(Base64, examples_of_the_rfc) {
  const std::pair<const char*, const char*> rows[] = {{"", ""},         {"f", "Zg=="},         {"fo", "Zm8="},
                                                      {"foo", "Zm9v"},  {"foob", "Zm9vYg=="},  {"fooba", "Zm9vYmE="},
                                                      {"foobar", "Zm9vYmFy"}};
  for (auto [plain, coded] : rows) {
    EXPECT_EQ(base64_encode(plain), coded);
    EXPECT_EQ(base64_decode(coded), plain);
  }
}

TEST(Base64, refuses_what_is_not_canonical) {
  for (const char* bad : {"Zg", "Zg=", "Z===", "====", "Zh==", "Zm9=", "Zm 9", "Zm9v\n", "Zg==Zg==", "Z-_v", "=Zm9"}) {
    EXPECT_EQ(base64_decode(bad), std::nullopt) << bad;
  }
}

TEST(Base64, refuses_what_only_openssl_accepts) {
  for (const char* bad : {"    Zm9v", "Zm9v    ", "Zm9v\r\n\r\n", "Zm9v----", "    ", "Zm=v", "Zm9v====", "Zm9\xff"}) {
    EXPECT_EQ(base64_decode(bad), std::nullopt) << bad;
  }
  EXPECT_EQ(base64_decode(std::string_view("Zm9\0", 4)), std::nullopt);
}

TEST(Base64, any_bytes_come_back) {
  Random random(1);
  for (int i = 0; i < 200; ++i) {
    std::string bytes(random.below(50), 0);
    for (char& c : bytes) c = static_cast<char>(random.below(256));
    EXPECT_EQ(base64_decode(base64_encode(bytes)), bytes);
  }
}

}  // namespace
}  // namespace pgdba
