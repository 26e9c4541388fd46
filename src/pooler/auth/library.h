// A system library that is loaded on first use, so that the program starts without it. The build needs only its
// headers.
#pragma once

#include <dlfcn.h>

#include <cstring>
#include <initializer_list>
#include <string>

namespace pgdba::pooler {

class Library {
 public:
  // The first of the names that is there. It stays loaded.
  Library(std::initializer_list<const char*> names) {
    for (const char* name : names) {
      handle_ = ::dlopen(name, RTLD_NOW);
      if (handle_ != nullptr) return;
    }
    note(*names.begin());
  }

  template <class Function>
  void find(Function*& function, const char* name) {
    void* found = handle_ == nullptr ? nullptr : ::dlsym(handle_, name);
    if (found == nullptr) note(name);
    std::memcpy(&function, &found, sizeof found);
  }

  // What is missing; empty: nothing.
  [[nodiscard]] const std::string& problem() const { return problem_; }

 private:
  void note(const char* what) {
    if (!problem_.empty()) return;
    const char* why = ::dlerror();
    problem_ = why == nullptr ? what : why;
  }

  void* handle_ = nullptr;
  std::string problem_;
};

}  // namespace pgdba::pooler
