#include "os/packages.h"

#include <gtest/gtest.h>

namespace pgdba::os {
namespace {

constexpr const char* kDebian = "NAME=\"Debian GNU/Linux\"\nVERSION_ID=\"12\"\nID=debian\n";
constexpr const char* kUbuntu22 = "VERSION_ID=\"22.04\"\nID=ubuntu\nID_LIKE=debian\nUBUNTU_CODENAME=jammy\n";
constexpr const char* kUbuntu24 = "VERSION_ID=\"24.04\"\nID=ubuntu\nID_LIKE=debian\nUBUNTU_CODENAME=noble\n";
constexpr const char* kRocky = "ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\nVERSION_ID=\"9.4\"\n";
constexpr const char* kFedora = "ID=fedora\n";

TEST(Distribution, names_its_package_manager_and_packages) {
  EXPECT_EQ(Distribution(kDebian).install(Package::postgres, 17), "sudo apt-get install postgresql-17");
  EXPECT_EQ(Distribution(kUbuntu22).install(Package::pgbackrest), "sudo apt-get install pgbackrest");
  EXPECT_EQ(Distribution(kRocky).install(Package::postgres, 17),
            "sudo dnf install postgresql17-server postgresql17-contrib");
  EXPECT_EQ(Distribution(kFedora).install(Package::locales), "sudo dnf install glibc-all-langpacks");
  EXPECT_EQ(Distribution(kRocky).update_postgres(), "sudo dnf upgrade 'postgresql*'");
  EXPECT_TRUE(Distribution(kRocky).uses_rpm());
  EXPECT_FALSE(Distribution(kDebian).uses_rpm());
}

TEST(Distribution, without_a_suitable_etcd_refers_to_its_releases) {
  EXPECT_EQ(Distribution(kDebian).install(Package::etcd), "sudo apt-get install etcd-server");
  EXPECT_EQ(Distribution(kUbuntu24).install(Package::etcd), "sudo apt-get install etcd-server");
  EXPECT_EQ(Distribution(kFedora).install(Package::etcd), "sudo dnf install etcd");
  for (const char* os_release : {kUbuntu22, kRocky, ""}) {
    EXPECT_NE(Distribution(os_release).install(Package::etcd).find("etcd/releases"), std::string::npos) << os_release;
    EXPECT_NE(Distribution(os_release).find_newer_etcd().find("etcd/releases"), std::string::npos) << os_release;
  }
}

TEST(Distribution, pgbackrest_needs_further_repositories_on_rhel) {
  for (const char* os_release : {kRocky, "ID=\"rhel\"\nID_LIKE=\"fedora\"\n"}) {
    const std::string hint = Distribution(os_release).install(Package::pgbackrest);
    EXPECT_TRUE(hint.contains("PGDG") && hint.contains("EPEL") && hint.ends_with("sudo dnf install pgbackrest"))
        << hint;
  }
  EXPECT_EQ(Distribution(kFedora).install(Package::pgbackrest), "sudo dnf install pgbackrest");
}

TEST(Distribution, an_unknown_one_gets_no_command) {
  EXPECT_EQ(Distribution("ID=arch\n").install(Package::chrony), "install chrony with the system's package manager");
}

}  // namespace
}  // namespace pgdba::os
