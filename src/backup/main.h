// `pgdba backup-job`, which only an agent starts. See job.h.
#pragma once

namespace pgdba::backup {

int job_main();

}  // namespace pgdba::backup
