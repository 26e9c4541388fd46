#include "ops/app/database_locale.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "os/packages.h"

namespace pgdba::ops {

namespace {

// Fails if the server does not support the provider or, for ICU, knows no locale of that language.
Result<void> probe_locale_provider(deploy::AdminSession& session, const DatabaseLocale& locale) {
  if (locale.provider.empty()) return {};
  if (locale.provider != "icu") return session.execute("SELECT 'a' < 'b' COLLATE pg_c_utf8");
  const std::string language = lower(locale.provider_locale.substr(0, locale.provider_locale.find_first_of("-_@.")));
  return session.execute(
      fmt::format("SELECT datlocprovider, 'a' < 'b' COLLATE {} FROM pg_database",
                  net::quote_identifier((language.empty() || language == "root" ? "und" : language) + "-x-icu")));
}

}  // namespace

std::string DatabaseLocale::clauses() const {
  std::string out;
  for (const auto& [keyword, value] : {std::pair{"ENCODING", encoding},
                                       {"LC_COLLATE", collate},
                                       {"LC_CTYPE", ctype},
                                       {"LOCALE_PROVIDER", provider},
                                       {provider == "icu" ? "ICU_LOCALE" : "BUILTIN_LOCALE", provider_locale},
                                       {"ICU_RULES", icu_rules}}) {
    if (!value.empty()) out += fmt::format(" {} {}", keyword, net::quote_literal(value));
  }
  return out.empty() ? out : " TEMPLATE template0" + out;
}

DatabaseLocale app_locale(const std::string& locale, const std::string& icu_locale) {
  return {
      .collate = locale, .ctype = locale, .provider = icu_locale.empty() ? "" : "icu", .provider_locale = icu_locale};
}

std::string database_locale_query(const std::string& database) {
  return fmt::format(R"(SELECT pg_encoding_to_char(encoding) AS encoding, datcollate, datctype,
  CASE j->>'datlocprovider' WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' END AS provider,
  coalesce(j->>'datlocale', j->>'daticulocale') AS provider_locale, j->>'daticurules' AS icu_rules
FROM pg_database d, to_jsonb(d) AS j WHERE datname = {})",
                     database);
}

DatabaseLocale database_locale_of(const net::Rows& rows) {
  const auto field = [&](const char* name) { return std::string(rows.text(0, name).value_or("")); };
  return {field("encoding"), field("datcollate"),      field("datctype"),
          field("provider"), field("provider_locale"), field("icu_rules")};
}

Result<bool> database_has_locale(deploy::AdminSession& session, const std::string& name, const DatabaseLocale& locale) {
  // PostgreSQL 16 and later store de_DE as de-DE.
  const auto tag = [](std::string text) {
    std::ranges::replace(text, '_', '-');
    return lower(text);
  };
  return session.query(database_locale_query(net::quote_literal(name)))
      .transform(database_locale_of)
      .transform([&](const DatabaseLocale& found) {
        return (locale.collate.empty() || (found.collate == locale.collate && found.ctype == locale.ctype)) &&
               found.provider == locale.provider && tag(found.provider_locale) == tag(locale.provider_locale);
      });
}

Outcome<void> check_locale(net::Loop& loop, const std::vector<deploy::ConnectionInfo>& members,
                           const DatabaseLocale& locale, std::vector<std::string> libc_locales) {
  libc_locales.insert(libc_locales.end(), {locale.collate, locale.ctype});
  std::erase(libc_locales, "");
  for (const deploy::ConnectionInfo& member : members) {
    deploy::AdminSession session(loop, 10s);
    const auto unchecked = [&](const Error& error) {
      return give_up(Exit::refused, fmt::format("could not check the locales of {}: {}", member.member, error.text),
                     "pgdba status");
    };
    if (auto connected = session.connect(member.target); !connected) return unchecked(connected.error());
    for (const std::string& name : libc_locales) {
      // Unlike pg_collation, this asks the member's C library, and it works on a standby.
      const auto found =
          session.execute(fmt::format("SELECT set_config('lc_time', {}, true)", net::quote_literal(name)));
      if (found) continue;
      if (found.error().code != Errc::invalid) return unchecked(found.error());
      return give_up(Exit::refused, fmt::format("locale {} is not installed on {}", name, member.member),
                     fmt::format("generate it on every member ({}), then: pgdba cluster restart",
                                 os::install_hint(os::Package::locales)));
    }
    if (auto found = probe_locale_provider(session, locale); !found)
      return give_up(Exit::refused,
                     fmt::format("{} does not support the {} locale {}: {}", member.member, locale.provider,
                                 locale.provider_locale, found.error().text),
                     "check the name; ICU locales require PostgreSQL 15 with ICU, and builtin locales 17");
  }
  return {};
}

}  // namespace pgdba::ops
