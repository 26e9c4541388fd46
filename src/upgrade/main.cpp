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
                          {"analyze", analyze_job},
                          {"drop_stanza", drop_stanza_job},
                          {"rehearse", rehearse_job},
                          {"save_passwords", save_passwords_job},
                          {"restore_passwords", restore_passwords_job}});
}

}  // namespace pgdba::upgrade
