#include "deploy/server/join/locales.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/server/servers.h"
#include "os/packages.h"

namespace pgdba::deploy {

namespace {

constexpr const char* kLocalesInUse =
    "select datcollate::text from pg_database union select datctype::text from pg_database "
    "union select setting from pg_settings where starts_with(name, 'lc_') and setting <> ''";

std::string plain_locale(const std::string& name) {
  std::string out = lower(name);
  std::erase(out, '-');
  return out;
}

}  // namespace

std::vector<std::string> installed_locales() {
  const auto said = run_for_output({"env", "LC_ALL=C", "locale", "-a"}, kQuickProgram);
  return said ? split(trim(*said), '\n') : std::vector<std::string>{};
}

Task<Result<std::vector<std::string>>> locales_in_use(net::Loop& loop, NodeFile node, BootTime deadline) {
  net::PgConnection db(loop);
  net::PgTarget target = superuser_at(node, "127.0.0.1", kPostgresPort);
  if (auto open = co_await db.connect(std::move(target), deadline); !open) co_return std::unexpected(open.error());
  auto rows = co_await db.query(kLocalesInUse, {}, deadline);
  if (!rows) co_return std::unexpected(rows.error());
  std::vector<std::string> out;
  for (size_t row = 0; row < rows->size(); ++row) out.emplace_back(rows->text(row, 0).value_or("C"));
  co_return out;
}

Result<void> check_locales(const std::vector<std::string>& wanted, const std::vector<std::string>& installed) {
  std::vector<std::string> missing = wanted;
  std::erase_if(missing, [&](const std::string& name) {
    return std::ranges::count(installed, plain_locale(name), plain_locale) > 0;
  });
  if (missing.empty() || installed.empty()) return {};
  return fail(Errc::invalid, fmt::format("the cluster needs the locale {}, which this server lacks ({})",
                                         join(missing, " and "), os::install_hint(os::Package::locales)));
}

}  // namespace pgdba::deploy
