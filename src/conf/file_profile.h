// What an agent or pooler may assume about its surroundings when pgdba generated its configuration file. Released
// versions recorded only a leading comment in these files, so that comment selects the profile.
#pragma once

#include <string_view>

namespace pgdba::conf {

struct FileProfile {
  bool generated = false;
  bool tls = false;                 // every port has a certificate
  bool server_list = false;         // node.json, beside the file, lists the addresses of the cluster
  bool remote_commands = false;     // pgdba's own commands connect from an unknown address
  std::string_view member_network;  // as a pg_hba.conf address
  std::string_view secrets_dir;     // relative to the directory of patroni.yml
  std::string_view inventory;       // likewise: the file that lists the members and poolers
  // How to change a password; a format with the fields role, cluster, section, variable and note.
  std::string_view password_advice =
      "set postgresql.authentication.{section}.password in each member's configuration, then pgdba cluster reload";
};

// `text`: patroni.yml or the pooler's ini file. `deployment`: the value of PGDBA_DEPLOYMENT, which overrides it.
FileProfile file_profile(std::string_view text, std::string_view deployment = {});

}  // namespace pgdba::conf
