#include "pooler/auth/ldap.h"

#include <fmt/format.h>
#include <ldap.h>
#include <sys/time.h>

#include <utility>

#include "pooler/auth/library.h"

namespace pgdba::pooler {

namespace {

constexpr timeval kLdapTimeout{.tv_sec = 5, .tv_usec = 0};  // for a connection, and for each answer

static_assert(static_cast<int>(conf::LdapOptions::Scope::base) == LDAP_SCOPE_BASE &&
              static_cast<int>(conf::LdapOptions::Scope::one) == LDAP_SCOPE_ONELEVEL &&
              static_cast<int>(conf::LdapOptions::Scope::sub) == LDAP_SCOPE_SUBTREE);

struct Ldap {
  Library library{"libldap.so.2", "libldap-2.5.so.0"};
  decltype(&::ldap_initialize) initialize = nullptr;
  decltype(&::ldap_set_option) set_option = nullptr;
  decltype(&::ldap_start_tls_s) start_tls = nullptr;
  decltype(&::ldap_sasl_bind_s) bind = nullptr;
  decltype(&::ldap_search_ext_s) search = nullptr;
  decltype(&::ldap_count_entries) count = nullptr;
  decltype(&::ldap_first_entry) first = nullptr;
  decltype(&::ldap_get_dn) name_of = nullptr;
  decltype(&::ldap_memfree) free = nullptr;
  decltype(&::ldap_msgfree) free_found = nullptr;
  decltype(&::ldap_unbind_ext_s) unbind = nullptr;
  decltype(&::ldap_err2string) text_of = nullptr;

  Ldap() {
    library.find(initialize, "ldap_initialize");
    library.find(set_option, "ldap_set_option");
    library.find(start_tls, "ldap_start_tls_s");
    library.find(bind, "ldap_sasl_bind_s");
    library.find(search, "ldap_search_ext_s");
    library.find(count, "ldap_count_entries");
    library.find(first, "ldap_first_entry");
    library.find(name_of, "ldap_get_dn");
    library.find(free, "ldap_memfree");
    library.find(free_found, "ldap_msgfree");
    library.find(unbind, "ldap_unbind_ext_s");
    library.find(text_of, "ldap_err2string");
  }
};

// One connection.
class LdapSession {
 public:
  explicit LdapSession(const Ldap& ldap) : ldap_(ldap) {}
  ~LdapSession() {
    if (handle_ != nullptr) ldap_.unbind(handle_, nullptr, nullptr);
  }
  LdapSession(const LdapSession&) = delete;
  LdapSession& operator=(const LdapSession&) = delete;

  // Connects with the first request only.
  Result<void> open(const conf::LdapOptions& options) {
    if (int code = ldap_.initialize(&handle_, conf::ldap_uris(options).c_str()); code != LDAP_SUCCESS)
      return failed("initialization failed", code);
    constexpr int version = LDAP_VERSION3;
    const std::pair<int, const void*> settings[] = {{LDAP_OPT_PROTOCOL_VERSION, &version},
                                                    {LDAP_OPT_TIMEOUT, &kLdapTimeout},
                                                    {LDAP_OPT_NETWORK_TIMEOUT, &kLdapTimeout}};
    for (const auto& [option, value] : settings) {
      if (int code = ldap_.set_option(handle_, option, value); code != LDAP_SUCCESS)
        return failed("could not set an option", code);
    }
    if (!options.start_tls) return {};
    const int code = ldap_.start_tls(handle_, nullptr, nullptr);
    return code == LDAP_SUCCESS ? Result<void>{} : failed("cannot start TLS", code);
  }

  Result<void> bind(const std::string& name, const Secret& password) {
    std::string bytes = password.reveal();
    berval value{.bv_len = bytes.size(), .bv_val = bytes.data()};
    const int code = ldap_.bind(handle_, name.c_str(), LDAP_SASL_SIMPLE, &value, nullptr, nullptr, nullptr);
    return code == LDAP_SUCCESS ? Result<void>{} : failed(fmt::format("bind failed for \"{}\"", name), code);
  }

  // The name of the one entry that is found.
  Result<std::string> find(const conf::LdapOptions& options, const std::string& filter) {
    std::string none = LDAP_NO_ATTRS;
    char* attributes[] = {none.data(), nullptr};
    timeval timeout = kLdapTimeout;
    LDAPMessage* found = nullptr;
    const int code = ldap_.search(handle_, options.base.c_str(), static_cast<int>(options.scope), filter.c_str(),
                                  attributes, 0, nullptr, nullptr, &timeout, 2, &found);
    const int entries = code == LDAP_SUCCESS || found != nullptr ? ldap_.count(handle_, found) : 0;
    std::string name;
    if (entries == 1) {
      char* text = ldap_.name_of(handle_, ldap_.first(handle_, found));
      if (text != nullptr) name = text;
      ldap_.free(text);
    }
    if (found != nullptr) ldap_.free_found(found);
    if (entries > 1) return fail(Errc::denied, fmt::format("LDAP search returned multiple entries for {}", filter));
    if (code != LDAP_SUCCESS) return failed(fmt::format("cannot search for {}", filter), code);
    if (name.empty()) return fail(Errc::denied, fmt::format("LDAP search returned no entries for {}", filter));
    return name;
  }

 private:
  [[nodiscard]] std::unexpected<Error> failed(const std::string& what, int code) const {
    return fail(Errc::denied, fmt::format("LDAP {}: {}", what, ldap_.text_of(code)));
  }

  const Ldap& ldap_;
  LDAP* handle_ = nullptr;
};

}  // namespace

Result<void> ask_ldap(const conf::LdapOptions& options, const std::string& user, const Secret& password) {
  static const Ldap& ldap = *new Ldap;  // stays: a question may outlive main()
  if (!ldap.library.problem().empty()) return fail(Errc::unavailable, "LDAP cannot be used: " + ldap.library.problem());
  if (password.empty())
    return fail(Errc::denied, "the password is empty");  // a server would take it for a visit without a name
  LdapSession session(ldap);
  if (auto opened = session.open(options); !opened) return opened;
  if (!options.search) return session.bind(options.prefix + user + options.suffix, password);
  const auto filter = conf::ldap_filter(options, user);
  if (!filter) return std::unexpected(filter.error());
  if (auto bound = session.bind(options.bind_name, options.bind_password); !bound) return bound;
  const auto name = session.find(options, *filter);
  if (!name) return std::unexpected(name.error());
  return session.bind(*name, password);
}

}  // namespace pgdba::pooler
