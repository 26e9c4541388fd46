// `pgdba upgrade-job`, which only an agent starts.
#pragma once

namespace pgdba::upgrade {

int job_main();

}  // namespace pgdba::upgrade
