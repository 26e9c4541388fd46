#include "pooler/config/arguments.h"

#include <fmt/format.h>
#include <map>
#include <openssl/crypto.h>
#include <string_view>

#include "base/version.h"

namespace pgdba::pooler {

namespace {

// Whose file, console and messages these are.
constexpr std::string_view kSpeaks = "PgBouncer 1.25.2";

const std::map<std::string_view, char> kLong = {{"daemon", 'd'}, {"quiet", 'q'},   {"verbose", 'v'}, {"user", 'u'},
                                                {"reboot", 'R'}, {"version", 'V'}, {"help", 'h'}};

// PgBouncer's getopt takes an unambiguous beginning, too ("--verb").
char find_long(std::string_view name) {
  char found = 0;
  for (const auto& [word, letter] : kLong) {
    if (word == name) return letter;
    if (!name.empty() && word.starts_with(name)) found = found == 0 ? letter : '?';
  }
  return found == '?' ? '\0' : found;
}

}  // namespace

Result<Arguments> parse_arguments(const std::vector<std::string>& words) {
  Arguments out;
  std::vector<std::string> files;
  bool options = true;
  // True: `letter` is known and has been taken in.
  const auto take = [&](char letter) -> Result<bool> {
    switch (letter) {
      case 'd': out.daemon = true; return true;
      case 'q': out.quiet = true; return true;
      case 'v': ++out.verbose; return true;
      case 'V':
      case 'h':
        // The first of the two counts, whatever follows.
        if (out.what == Arguments::Do::run) out.what = letter == 'V' ? Arguments::Do::version : Arguments::Do::help;
        return true;
      case 'R':
        return fail(Errc::invalid,
                    "-R (online restart) is not supported. Use --replace PID, or start the new process alongside the old one with so_reuseport = 1 in both files"
                    " (each with its own unix_socket_dir and pidfile), then send the old one SIGTERM: it exits when its last client disconnects");
      default: return false;
    }
  };
  for (size_t i = 0; i < words.size() && out.what == Arguments::Do::run; ++i) {
    const std::string& word = words[i];
    if (!options || word.size() < 2 || word[0] != '-') {
      files.push_back(word);
    } else if (word == "--") {
      options = false;
    } else if (word.starts_with("--")) {
      const size_t equals = word.find('=');
      const std::string name = word.substr(2, equals == std::string::npos ? equals : equals - 2);
      const char letter = find_long(name);
      if (letter == 'u') {
        if (equals != std::string::npos) out.user = word.substr(equals + 1);
        else if (++i < words.size()) out.user = words[i];
        else return fail(Errc::invalid, "option --user needs the name of a user");
      } else {
        auto known = equals == std::string::npos ? take(letter) : Result<bool>(false);
        if (!known) return std::unexpected(known.error());
        if (!*known) return fail(Errc::invalid, "unknown option " + word);
      }
    } else {
      for (size_t at = 1; at < word.size() && out.what == Arguments::Do::run; ++at) {
        if (word[at] == 'u') {
          if (at + 1 < word.size()) out.user = word.substr(at + 1);
          else if (++i < words.size()) out.user = words[i];
          else return fail(Errc::invalid, "option -u needs the name of a user");
          break;
        }
        auto known = take(word[at]);
        if (!known) return std::unexpected(known.error());
        if (!*known) return fail(Errc::invalid, fmt::format("unknown option -{} in \"{}\"", word[at], word));
      }
    }
  }
  if (out.what != Arguments::Do::run) return out;
  if (files.empty()) return fail(Errc::invalid, "no configuration file specified");
  if (files.size() > 1) return fail(Errc::invalid, "more than one configuration file: " + files[0] + ", " + files[1]);
  out.file = files[0];
  return out;
}

std::string help_text(std::string_view program) {
  return fmt::format("usage: {} [OPTION]... FILE\n", program) + R"(
A replacement for PgBouncer: reads the same pgbouncer.ini, listens as configured (default port 6432), and assigns
pooled server connections to clients. With cluster_dcs and cluster_scope it follows the cluster's leader and
holds transactions during a leader change. A minimal configuration file:

  [databases]
  * = host=127.0.0.1 port=5432
  [pgbouncer]
  auth_file = /etc/pgbouncer/userlist.txt

Options
  -d, --daemon        run in the background; needs pidfile and logfile in FILE
  -q, --quiet         log to logfile and syslog only, not to stderr
  -v, --verbose       log more; may be given several times
  -u, --user=USER     as root: switch to USER once the sockets are bound (overrides `user` in FILE)
  -V, --version       print the version and exit
  -h, --help          print this help and exit
  --replace PID       without FILE: restart that pooler without refusing or disconnecting a client
  -R, --reboot        not supported: use --replace, or run two processes with so_reuseport = 1

Signals
  HUP                 reload FILE and the files it references; on error, log it and keep the old configuration
  INT                 refuse new clients; exit when open transactions release their servers (repeat to exit now)
  TERM                refuse new clients; exit when the last client disconnects (repeat to exit now)
  QUIT                exit immediately
  USR1, USR2          PAUSE, RESUME

Exit code: 0 after a shutdown, 1 when FILE or the command line is invalid, or startup fails.

  pgdba pooler -d /etc/pgbouncer/pgbouncer.ini          start in the background
  ln -s /usr/bin/pgdba /usr/sbin/pgbouncer              run in place of PgBouncer
  psql -h 127.0.0.1 -p 6432 -U postgres pgbouncer       open the admin console (try SHOW HELP)
)";
}

std::string version_text() {
  return fmt::format("{}\npgdba {}, a compatible replacement\ntls: {}\n", kSpeaks, kVersion, ::OpenSSL_version(OPENSSL_VERSION));
}

}  // namespace pgdba::pooler
