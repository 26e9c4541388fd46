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

TEST(ClientEncoding, MasksOnlyPunctuationWithinACharacter) {
  EXPECT_EQ(mask_embedded_punctuation("\x95\\\\'", "SJIS"), "\x95_\\'");
  EXPECT_EQ(mask_embedded_punctuation("\xb1\\'", "SJIS"), "\xb1\\'");
  EXPECT_EQ(mask_embedded_punctuation("\xb1\\'", "GBK"), "\xb1_'");
  EXPECT_EQ(mask_embedded_punctuation("\xe8\xa1\xa8\\'", "UTF8"), "\xe8\xa1\xa8\\'");
}

TEST(ClientEncoding, DoesNotMaskTheTagOfADollarQuote) {
  EXPECT_EQ(mask_embedded_punctuation("$\x83\\x$", "SJIS"), std::nullopt);
  EXPECT_EQ(mask_embedded_punctuation("'\x83\\', $$", "SJIS"), "'\x83_', $$");
}

TEST(ClientEncoding, AcceptsAnIncompleteCharacter) {
  for (const char* encoding : {"UTF8", "SJIS", "GB18030", "EUC_JP"}) {
    EXPECT_EQ(character_count("x\xe8", encoding), 2U);
    EXPECT_EQ(mask_embedded_punctuation("x\xe8", encoding), "x\xe8");
  }
}

}  // namespace
}  // namespace pgdba::pool
