#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string>

namespace pgdba {

// Compares with tests/golden/<name>; PGDBA_REWRITE=1 in the environment writes the file instead.
inline void expect_golden(const std::string& name, const std::string& text) {
  const std::string path = std::string(PGDBA_TESTS_DIR) + "/golden/" + name;
  if (std::getenv("PGDBA_REWRITE") != nullptr) std::ofstream(path) << text;
  std::stringstream expected;
  expected << std::ifstream(path).rdbuf();
  EXPECT_EQ(text, expected.str()) << path;
}

}  // namespace pgdba
