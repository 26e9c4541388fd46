#include "pool/sql/client_encoding.h"

#include <gtest/gtest.h>

namespace pgdba::pool {
namespace {

TEST(ClientEncoding, CountsCharacters) {
  EXPECT_EQ(character_count("x\xe8\xa1\xa8y", "UTF8"), 3U);
  EXPECT_EQ(character_count("x\xe8\xa1\xa8y", "LATIN1"), 5U);
  EXPECT_EQ(character_count("\xb1\x95\\", "SJIS"), 2U);
  EXPECT_EQ(character_count("\x81\x30\x86\x38\x81\\", "GB18030"), 2U);
  EXPECT_EQ(character_count("\x8f\xb0\xa1\x8e\xb1\xc9\xbd", "EUC_JP"), 3U);
  EXPECT_EQ(character_count("\x8e\xa2\xa1\xa1", "EUC_TW"), 1U);
}

TEST(ClientEncoding, AcceptsAnIncompleteCharacter) {
  for (const char* encoding : {"UTF8", "SJIS", "GB18030", "EUC_JP"}) EXPECT_EQ(character_count("x\xe8", encoding), 2U);
}

}  // namespace
}  // namespace pgdba::pool
