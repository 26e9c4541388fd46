// A CA certificate in a temporary file, for TLS connections of a server that has no configuration directory yet.
#pragma once

#include <unistd.h>

#include <cstdlib>
#include <string>

#include "os/files.h"

namespace pgdba::deploy {

class Temporary {
 public:
  explicit Temporary(const std::string& text) {
    const os::Fd fd(::mkstemp(path_.data()));
    good_ = fd && ::write(fd.get(), text.data(), text.size()) == static_cast<ssize_t>(text.size());
  }
  ~Temporary() { ::unlink(path_.c_str()); }
  Temporary(const Temporary&) = delete;
  Temporary& operator=(const Temporary&) = delete;
  [[nodiscard]] bool good() const { return good_; }
  [[nodiscard]] const std::string& path() const { return path_; }

 private:
  std::string path_ = "/tmp/pgdba-authority-XXXXXX";
  bool good_ = false;
};

}  // namespace pgdba::deploy
