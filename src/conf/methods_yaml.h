// Private to conf/: bootstrap methods, replica methods and recovery_conf.
#pragma once

#include "conf/agent_settings.h"
#include "conf/section.h"

namespace pgdba::conf {

void read_bootstrap_method(Section& top, Section& bootstrap, BootstrapSettings& out);
void read_replica_methods(Section& top, Section& postgresql, PostgresqlSettings& out);
// Adds the settings to `out.parameters`, replacing those of the same name.
void read_recovery_conf(Section& postgresql, PostgresqlSettings& out);

}  // namespace pgdba::conf
