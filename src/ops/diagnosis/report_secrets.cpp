// The files that store passwords. They are not included in a report; they supply the values to redact in other files.
#include <unistd.h>

#include <cstdlib>

#include "base/text.h"
#include "conf/pooler_ini.h"
#include "conf/userlist.h"
#include "doctor/spans.h"
#include "ops/diagnosis/report_parts.h"
#include "os/files.h"

namespace pgdba::ops {

namespace {

// host:port:database:user:password, with \ before : and \.
void learn_passfile(const std::string& path, doctor::Redactor& redactor) {
  auto text = os::read_file(path);
  if (!text) return;
  for (const std::string& line : split(*text, '\n')) {
    std::string field;
    int number = 0;
    for (size_t i = 0; i < line.size(); ++i) {
      if (line[i] == '\\' && i + 1 < line.size()) {
        field += line[++i];
      } else if (line[i] == ':' && number < 4) {
        field.clear();
        ++number;
      } else {
        field += line[i];
      }
    }
    if (number == 4 && !line.starts_with('#')) redactor.know(trim(field));
  }
}

void learn_directory(const std::string& directory, doctor::Redactor& redactor) {
  for (const std::string& name : os::list_folder(directory)) {
    if (auto text = os::read_file(directory + "/" + name)) redactor.know(trim(*text));
  }
}

void learn_userlist(const std::string& file, doctor::Redactor& redactor) {
  auto users = os::read_file(file);
  if (!users) return;
  for (const auto& [name, secret] : conf::parse_userlist(file, *users).users) redactor.know(secret.reveal());
}

void learn_pooler(const std::string& ini, doctor::Redactor& redactor) {
  auto text = os::read_file(ini);
  if (!text) return;
  const auto reading = conf::read_pooler_ini(ini, *text, [](const std::string& path) { return os::read_file(path); });
  learn_userlist(reading.config.settings.auth_file, redactor);
}

void learn_home(doctor::Redactor& redactor) {
  const os::ActAsCaller caller;
  const char* home = std::getenv("HOME");
  const char* passfile = std::getenv("PGPASSFILE");
  if (home != nullptr) learn_passfile(std::string(home) + "/.pgpass", redactor);
  if (passfile != nullptr) learn_passfile(passfile, redactor);
}

}  // namespace

void learn_environment(doctor::Redactor& redactor) {
  for (char** variable = environ; variable != nullptr && *variable != nullptr; ++variable) {
    const std::string_view text = *variable;
    const size_t equals = text.find('=');
    if (equals == std::string_view::npos) continue;
    if (doctor::names_secret(text.substr(0, equals))) redactor.know(text.substr(equals + 1));
    redactor.learn(text.substr(equals + 1));
  }
}

void learn_secrets(const Target& target, const Examination& seen, const std::vector<Part>& parts,
                   doctor::Redactor& redactor) {
  learn_home(redactor);
  redactor.know(target.credentials.password.reveal());
  learn_directory(seen.files.secrets_dir, redactor);
  learn_passfile(seen.files.passfile, redactor);
  learn_pooler(seen.files.pooler_ini, redactor);
  for (const Part& part : parts) {
    if (part.kind == Part::Kind::text) redactor.learn(part.text);
  }
}

}  // namespace pgdba::ops
