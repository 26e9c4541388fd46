#include <gtest/gtest.h>

#include "backup/repository.h"

namespace pgdba::backup {
namespace {

TEST(PgBackRestVersion, invalid_pages_stop_a_restore_since_2_60) {
  for (const char* output : {"", "pgBackRest 2.45\n", "pgBackRest 2.59.2\n"})
    EXPECT_FALSE(stops_at_invalid_pages(output)) << output;
  for (const char* output : {"pgBackRest 2.60.0\n", "pgBackRest 2.61dev\n", "pgBackRest 3.0.0\n"})
    EXPECT_TRUE(stops_at_invalid_pages(output)) << output;
}

}  // namespace
}  // namespace pgdba::backup
