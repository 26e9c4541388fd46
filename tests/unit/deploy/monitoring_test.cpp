#include "deploy/config/monitoring.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "deploy/config/pooler_files.h"
#include "os/files.h"

namespace pgdba::deploy {
namespace {

// A cluster that is monitored, with programs that need not exist.
ClusterFile monitored() {
  ClusterFile out = plan_cluster("demo", "/nowhere", 2, 0);
  out.etcd.resize(1);
  out.etcd.front().client_port = 12379;
  out.monitoring =
      ClusterFile::Monitoring{"/usr/bin/prometheus", "/usr/bin/prometheus-postgres-exporter", 9090, 9127, {9187, 9188}};
  return out;
}

TEST(Monitoring, cluster_json_keeps_programs_and_ports) {
  char name[] = "/tmp/pgdba-monitoring-XXXXXX";
  ClusterFile written = monitored();
  written.root = ::mkdtemp(name);
  written.bin_dir = "/usr/lib/postgresql/15/bin";
  written.socket_root = "/tmp/x";
  ASSERT_TRUE(write_cluster_file(written));
  auto read = read_cluster_file(written.root);
  ASSERT_TRUE(read) << read.error().text;
  EXPECT_EQ(read->monitoring, written.monitoring);
  std::filesystem::remove_all(written.root);
}

TEST(Monitoring, each_job_knows_whom_to_ask) {
  const ClusterFile cluster = monitored();
  EXPECT_EQ(targets_text(cluster, "postgres"),
            "- targets: [\"127.0.0.1:9187\"]\n  labels: {cluster: \"demo\", member: \"pg-primary\"}\n"
            "- targets: [\"127.0.0.1:9188\"]\n  labels: {cluster: \"demo\", member: \"pg-replica-1\"}\n");
  EXPECT_EQ(targets_text(cluster, "pooler"),
            "- targets: [\"127.0.0.1:9127\"]\n  labels: {cluster: \"demo\", pooler: \"pooler\"}\n");
  EXPECT_NE(targets_text(cluster, "pgdba").find("127.0.0.1:8009"), std::string::npos);
  EXPECT_NE(targets_text(cluster, "etcd").find("127.0.0.1:12379"), std::string::npos);
}

TEST(Monitoring, the_pooler_answers_only_where_it_is_asked) {
  ClusterFile cluster = monitored();
  EXPECT_NE(pooler_ini_text(cluster).find("\nhttp_listen = 127.0.0.1:9127\n"), std::string::npos);
  cluster.monitoring.reset();
  EXPECT_EQ(pooler_ini_text(cluster).find("http_listen"), std::string::npos);
  EXPECT_TRUE(monitors(cluster).empty());
}

}  // namespace
}  // namespace pgdba::deploy
