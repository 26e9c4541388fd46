#include "pooler/auth/pam.h"

#include <cstdlib>
#include <cstring>

#include "pooler/auth/library.h"

namespace pgdba::pooler {

namespace {

// Linux-PAM's interface, as far as we use it: it has not changed since 1996, and a build with tools/conda-setup has
// no PAM headers.
extern "C" {
struct PamMessage {
  int style;
  const char* text;
};
struct PamResponse {
  char* text;
  int code;
};
struct PamConversation {
  int (*talk)(int count, const PamMessage** messages, PamResponse** responses, void* data);
  void* data;
};
}
constexpr int kSuccess = 0, kConversationFailed = 19;
constexpr int kPromptHidden = 1;
constexpr int kRemoteHost = 4;
constexpr int kSilent = 0x8000;
constexpr const char* kService = "pgbouncer";

struct Pam {
  Library library{"libpam.so.0"};
  int (*start)(const char* service, const char* user, const PamConversation* conversation, void** handle) = nullptr;
  int (*set_item)(void* handle, int item, const void* value) = nullptr;
  int (*authenticate)(void* handle, int flags) = nullptr;
  int (*account)(void* handle, int flags) = nullptr;
  int (*end)(void* handle, int status) = nullptr;
  const char* (*text_of)(void* handle, int code) = nullptr;

  Pam() {
    library.find(start, "pam_start");
    library.find(set_item, "pam_set_item");
    library.find(authenticate, "pam_authenticate");
    library.find(account, "pam_acct_mgmt");
    library.find(end, "pam_end");
    library.find(text_of, "pam_strerror");
  }
};

// Every hidden question is taken for the one for the password. PAM frees the answers.
int answer(int count, const PamMessage** messages, PamResponse** responses, void* data) {
  if (count <= 0) return kConversationFailed;
  auto* out = static_cast<PamResponse*>(std::calloc(static_cast<size_t>(count), sizeof(PamResponse)));
  if (out == nullptr) return kConversationFailed;
  for (int i = 0; i < count; ++i) {
    if (messages[i]->style == kPromptHidden)
      out[i].text = ::strdup(static_cast<const PamQuestion*>(data)->password.reveal().c_str());
  }
  *responses = out;
  return kSuccess;
}

}  // namespace

Result<void> ask_pam(const PamQuestion& question) {
  static const Pam& pam = *new Pam;  // stays: a question may outlive main()
  if (!pam.library.problem().empty()) return fail(Errc::unavailable, "PAM cannot be used: " + pam.library.problem());
  PamQuestion asked = question;
  const PamConversation conversation{answer, &asked};
  void* handle = nullptr;
  int status = pam.start(kService, asked.user.c_str(), &conversation, &handle);
  if (status != kSuccess) return fail(Errc::unavailable, "pam_start() failed");
  const char* step = "pam_set_item";
  status = pam.set_item(handle, kRemoteHost, asked.from.c_str());
  if (status == kSuccess) {
    step = "pam_authenticate";
    status = pam.authenticate(handle, kSilent);
  }
  if (status == kSuccess) {
    step = "pam_acct_mgmt";  // expired accounts, hours at which one may log in
    status = pam.account(handle, kSilent);
  }
  Result<void> result;
  if (status != kSuccess) result = fail(Errc::denied, std::string(step) + "() failed: " + pam.text_of(handle, status));
  pam.end(handle, status);
  return result;
}

}  // namespace pgdba::pooler
