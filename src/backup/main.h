// `pgdba backup-job`, which only an agent starts; job.h says what it does.
#pragma once

namespace pgdba::backup {

int job_main();

}  // namespace pgdba::backup
