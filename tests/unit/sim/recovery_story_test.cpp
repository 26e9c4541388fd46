// etcd's data is lost while every agent is down, and a configuration that names a remote primary.
#include "sim/loss.h"
#include "unit/sim/story.h"

namespace pgdba::sim {
namespace {

struct Lost : Story {
  Lost() {
    on("everything down, etcd lost", [](World& w, int) { stop_all_without_etcd(w); });
    on("disk emptied", [](World& w, int member) { empty_disk(w.node(member), true); });
    on("told to lead", [](World& w, int member) { w.node(member).shell->request(ha::Request::Kind::recover); });
  }
};

// Nobody led, for ever, and the log's advice was to delete data.
TEST(RecoveryStory, who_has_the_newest_data_leads_when_all_have_told) {
  Lost story;
  expect_story(story, R"(
    cluster: everything down, etcd lost
    c: power back
    a: power back
    wait 20s
    > c: start_pg as standby: no leader: serving reads only
    > a: start_pg as standby: no leader: serving reads only
    b: power back
    until settled
    > b: start_pg as standby: no leader: serving reads only
    > a: writes initialize, leader, sync: all members have reported their positions, and none is ahead, term 3
    > a: promote: leader of term 3
    > a: writes sync: commits wait for no standby -> 1 of (b,c)
  )");
}

// The empty member made a database of its own, and applications reached that.
TEST(RecoveryStory, an_empty_member_makes_no_database_beside_data) {
  Lost story;
  expect_story(story, R"(
    cluster: everything down, etcd lost
    c: disk emptied
    c: power back
    wait 3s
    a: power back
    b: power back
    wait 30s
    > b: start_pg as standby: no leader: serving reads only
    > a: start_pg as standby: no leader: serving reads only
    b: told to lead
    until settled
    > b: writes initialize, leader, sync: requested by the operator, term 1003
    > b: answer 1 b is now the leader: the leader lock was acquired
    > b: promote: leader of term 1003
    > c: clone from b: the data directory is empty
    > b: writes sync: commits wait for no standby -> 1 of (a)
    > c: start_pg as standby: following b
    > b: writes sync: commits wait for 1 of (a) -> 1 of (a,c)
    wait 1s
    > c: clear_novote: confirmed by the leader
  )");
}

// A standby cluster of Patroni's that was moved over got a writable primary.
TEST(RecoveryStory, a_demoted_primary_becomes_the_standby_leader) {
  Story story;
  story.on("has a remote primary", [](World& w, int) {
    model::DynamicConfig config = w.etcd.state().config->value;
    config.standby_cluster.emplace();
    w.etcd.put_config(config);
  });
  expect_story(story, R"(
    cluster: has a remote primary
    wait 10s
    > a: stop_pg fast: demoting to a standby cluster
    > a: writes leader, no sync: the cluster is now a standby cluster, term 3
    > a: start_pg as standby: leading the standby cluster
  )");
}

}  // namespace
}  // namespace pgdba::sim
