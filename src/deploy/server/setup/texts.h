// The text of every file that makes a server work. Pure: the same node and secrets give the same bytes.
#pragma once

#include <string>
#include <vector>

#include "deploy/common/secrets.h"
#include "deploy/config/generator.h"
#include "deploy/server/node_file.h"
#include "deploy/supervisor/supervised.h"

namespace pgdba::deploy {

inline constexpr const char* kLocale = kInitdbLocale;

BootstrapConfig bootstrap_config(const NodeFile& node);
// patroni.yml. `first`: this server may run initdb without waiting for a member that has data.
std::string agent_text(const NodeFile& node, const Secrets& secrets, bool first);
std::string pooler_text(const NodeFile& node);
std::string passfile_text(const Secrets& secrets);

// The bootstrap settings of an etcd member. After its first start, etcd uses its stored membership and reads only its
// addresses and file names.
struct EtcdStart {
  std::string members;    // "db1=https://10.0.0.1:2380,db2=…", this one among them
  bool joins = false;     // an etcd that exists
  std::string anew = {};  // makes the id of a new etcd differ from that of the one which it replaces
};
std::string etcd_text(const NodeFile& node, const EtcdStart& start);

// One of a server's processes, as systemd or our own supervisor starts it.
struct Service {
  std::string name;   // "etcd", "agent", "pooler", "keeper"
  std::string about;  // a description for the operator
  std::vector<std::string> argv;
  bool notifies = true;         // systemd waits for its READY=1
  bool keeps_children = false;  // its end is not that of what it has started
};
std::vector<Service> services(const NodeFile& node);  // in the order in which they start
std::string unit_name(const NodeFile& node, const Service& service);
std::string unit_text(const NodeFile& node, const Service& service, const std::string& program,
                      const std::string& user);
Spec supervised_spec(const NodeFile& node, const Service& service);

}  // namespace pgdba::deploy
