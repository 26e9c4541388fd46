#include "deploy/config/tuning.h"

#include <gtest/gtest.h>

namespace pgdba::deploy {
namespace {

Resources detect_resources(const std::string& cgroups, SystemFiles present) {
  present["/proc/meminfo"] = "MemTotal:       16777216 kB\nMemFree: 1 kB\n";
  present["/sys/devices/system/cpu/online"] = "0-5,8,10\n";
  SystemFiles read;
  for (const std::string& path : resource_files(cgroups)) read[path] = present[path];
  Resources resources = machine_resources(read);
  resources.limit_to(process_limits(read));
  return resources;
}

TEST(Tuning, CgroupV2UsesTheLowestLimitOfAllAncestors) {
  const SystemFiles files = {{"/sys/fs/cgroup/a/memory.max", "2147483648\n"},
                             {"/sys/fs/cgroup/a/b/memory.max", "max\n"},
                             {"/sys/fs/cgroup/a/cpu.max", "max 100000\n"},
                             {"/sys/fs/cgroup/a/b/cpu.max", "150000 100000\n"}};
  EXPECT_EQ(detect_resources("0::/a/b\n", files).describe(), "2.0 GB of memory, 2 CPUs");
  EXPECT_EQ(detect_resources("0::/other\n", files).describe(), "16.0 GB of memory, 8 CPUs");
}

TEST(Tuning, CgroupV1IsFoundAtTheRootOfAContainersMount) {
  const std::string cgroups = "4:memory:/docker/1\n2:cpu,cpuacct:/docker/1\n0::/\n";
  const auto detect = [&](const char* memory, const char* quota) {
    return detect_resources(cgroups, {{"/sys/fs/cgroup/memory/memory.limit_in_bytes", memory},
                                      {"/sys/fs/cgroup/cpu/cpu.cfs_quota_us", quota},
                                      {"/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"},
                                      {"/proc/self/status", "Name:\tx\nCpus_allowed_list:\t0-3\n"}})
        .describe();
  };
  EXPECT_EQ(detect("536870912\n", "50000\n"), "512.0 MB of memory, 1 CPU");
  EXPECT_EQ(detect("9223372036854771712\n", "-1\n"), "16.0 GB of memory, 4 CPUs");
}

TEST(Tuning, ValuesAreBounded) {
  const auto values = [](Resources resources) {
    std::string out;
    for (const ProposedSetting& setting : propose_settings(resources, 200)) {
      if (setting.unit != 0) out += setting.value + " ";
    }
    return out;
  };
  EXPECT_EQ(values({256LL << 20, 1, 4LL << 30}), "64MB 192MB 4MB 16MB 1GB 128MB 8 1 0 0 ");
  EXPECT_EQ(values({1LL << 40, 64, 8LL << 40}), "256GB 768GB 256MB 2GB 8GB 1GB 68 64 4 4 ");
  EXPECT_EQ(values({}), "");
}

TEST(Tuning, SimilarSizesAreNotLowered) {
  const ProposedSetting buffers{"shared_buffers", "1000MB", "", 8192};
  EXPECT_TRUE(buffers.matches("131072"));
  for (const char* current : {"1GB", "128MB", ""}) EXPECT_FALSE(buffers.is_below(current)) << current;
  EXPECT_TRUE(buffers.is_below("2GB"));
}

TEST(Tuning, TheLibraryIsAppendedOnce) {
  EXPECT_EQ(propose_statement_statistics("citus").at(0).value, "citus,pg_stat_statements");
  const std::string listed = "a, \"$libdir/pg_stat_statements.so\"";
  EXPECT_EQ(propose_statement_statistics(listed).at(0).value, listed);
}

}  // namespace
}  // namespace pgdba::deploy
