#include "upgrade/main.h"

#include "upgrade/jobs.h"

namespace pgdba::upgrade {

int job_main() {
  return backup::run_job({{"check", check_job},
                          {"prepare", prepare_job},
                          {"convert", convert_job},
                          {"link", link_job},
                          {"undo", undo_job},
                          {"install", install_job},
                          {"clean", clean_job},
                          {"analyze", analyze_job}});
}

}  // namespace pgdba::upgrade
