// The page of an agent: what its film and its picture say, and who may ask for what.
#include <gtest/gtest.h>

#include "agent/rest/access.h"
#include "agent/ui/film.h"
#include "agent/ui/picture.h"
#include "agent/ui/site.h"
#include "wire/json_value.h"

namespace pgdba::agent::ui {
namespace {

using What = Step::What;

WallTime at(int ms) {
  return WallTime(std::chrono::seconds(1'700'000'000) + std::chrono::milliseconds(ms));
}

// etcd's view of a cluster in which `a` leads, and a clock.
struct Cluster {
  Film film;
  model::ClusterView view;
  model::Revision revision = 10;
  int now = 0;

  Cluster() {
    view.leader = keyed<std::string>("a");
    view.term = keyed(model::TermRecord{7, "a", "c", "failover", 3});
    for (const char* name : {"a", "b", "c"}) view.members[name] = keyed(model::Member());
    view.members["a"].value.ready_term = 7;
    view.members["a"].value.state = model::PgState::running;
    view.config = keyed(model::DynamicConfig());
    view.config->value.timings.ttl = 10s;
    show(0);
    beat(100);
  }
  template <class T>
  model::Keyed<T> keyed(T value) {
    ++revision;
    return {std::move(value), revision, revision, 0};
  }
  void show(int ms) {
    now = ms;
    film.see(view, at(ms));
  }
  void beat(int ms) {
    view.beat = keyed(model::Beat{7, 1});
    show(ms);
  }
  void take_over(const char* who, const char* cause, int ms) {
    view.leader = keyed<std::string>(who);
    view.term = keyed(model::TermRecord{view.term->value.term + 1, who, view.term->value.leader, cause, 4});
    for (auto& [name, promise] : view.promises)
      promise = keyed(model::Promise{model::Promise::State::consumed, 7, "a", {}, true, ""});
    show(ms);
  }
  void serve(const char* who, int ms) {
    view.members[who].value.ready_term = view.term->value.term;
    show(ms);
  }
};

std::vector<What> steps_of(const Scene& scene) {
  std::vector<What> out;
  for (const Step& step : scene.steps) out.push_back(step.what);
  return out;
}

TEST(Film, a_lost_leader_from_its_last_beat_to_the_first_write) {
  Cluster cluster;
  cluster.beat(600);
  cluster.view.suspects["b"] = cluster.keyed(model::Suspicion{7, "a", "connection ended, ports refuse"});
  cluster.show(1000);
  cluster.view.suspects["c"] = cluster.keyed(model::Suspicion{7, "a", "the same"});
  cluster.show(1050);
  cluster.view.promises["b"] =
      cluster.keyed(model::Promise{model::Promise::State::active, 7, "a", {7, 3, Lsn{0x100}}, true, ""});
  cluster.show(1200);
  EXPECT_TRUE(cluster.film.scenes().empty()) << "it is not over";
  cluster.take_over("b", "failover", 1300);
  cluster.view.suspects.clear();  // it is over, and says nothing about the new leader
  cluster.show(1350);
  cluster.serve("b", 1500);
  ASSERT_EQ(cluster.film.scenes().size(), 1u);
  const Scene& scene = cluster.film.scenes().front();
  EXPECT_EQ(scene.from, "a");
  EXPECT_EQ(scene.to, "b");
  EXPECT_EQ(scene.term, 8);
  EXPECT_EQ(scene.cause, "failover");
  EXPECT_EQ(scene.silent_since, at(600));
  EXPECT_EQ(scene.serves_at, at(1500));
  EXPECT_EQ(scene.outage, 500ms);
  EXPECT_EQ(steps_of(scene),
            (std::vector{What::suspects, What::suspects, What::promises, What::takes_over, What::serves}));
  EXPECT_EQ(scene.steps[0].text, "connection ended, ports refuse");
  EXPECT_EQ(scene.steps[2].text, "0/100");
}

TEST(Film, a_planned_change_counts_from_when_clients_are_held) {
  Cluster cluster;
  model::Switchover change;
  change.from = "a";
  change.to = "c";
  cluster.view.switchover = cluster.keyed(change);
  cluster.show(2000);
  change.state = model::Switchover::State::stopped;
  cluster.view.switchover = cluster.keyed(change);
  cluster.show(2300);
  change.state = model::Switchover::State::done;
  cluster.view.switchover = cluster.keyed(change);
  cluster.take_over("c", "switchover", 2400);
  cluster.serve("c", 2600);
  ASSERT_EQ(cluster.film.scenes().size(), 1u);
  EXPECT_EQ(cluster.film.scenes()[0].silent_since, at(2000));
  EXPECT_EQ(cluster.film.scenes()[0].outage, 600ms);
  EXPECT_EQ(steps_of(cluster.film.scenes()[0]),
            (std::vector{What::drains, What::stopped, What::takes_over, What::serves}));
}

TEST(Film, a_false_alarm_is_no_scene) {
  Cluster cluster;
  cluster.view.suspects["b"] = cluster.keyed(model::Suspicion{7, "a", "a line flaps"});
  cluster.show(1000);
  cluster.view.suspects.clear();
  cluster.show(1400);
  cluster.beat(9000);
  cluster.view.leader.reset();
  cluster.show(9500);
  cluster.take_over("b", "failover", 9600);
  cluster.serve("b", 9700);
  ASSERT_EQ(cluster.film.scenes().size(), 1u);
  EXPECT_EQ(steps_of(cluster.film.scenes()[0]), (std::vector{What::lease_ended, What::takes_over, What::serves}));
  EXPECT_EQ(cluster.film.scenes()[0].silent_since, at(9000));
  EXPECT_FALSE(cluster.film.scenes()[0].outage) << "the leader may have served until its lease expired";
}

// After 30 s without etcd, the page reported the time since a heartbeat that had been committed late.
TEST(Film, has_no_outage_unless_its_beginning_and_end_were_seen) {
  const auto outage = [](int last_beat, int suspected, int served, model::PgState leader = model::PgState::running) {
    Cluster cluster;
    cluster.view.members["a"].value.state = leader;
    cluster.beat(last_beat);
    cluster.view.suspects["b"] = cluster.keyed(model::Suspicion{7, "a", "ports refuse"});
    cluster.show(suspected);
    cluster.take_over("b", "failover", suspected + 100);
    cluster.serve("b", served);
    return cluster.film.scenes().at(0).outage;
  };
  EXPECT_EQ(outage(1000, 1200, 2000), 800ms);
  EXPECT_FALSE(outage(30'000, 30'200, 31'000)) << "heartbeats were interrupted";
  EXPECT_FALSE(outage(1000, 30'200, 31'000)) << "the suspicion was written late";
  EXPECT_FALSE(outage(1000, 1200, 31'000)) << "this member received nothing in between";
  EXPECT_FALSE(outage(1000, 1200, 2000, model::PgState::stopped)) << "it was stopped in a pause";
}

TEST(Film, a_restored_term_is_not_another_change) {
  Cluster cluster;
  cluster.take_over("b", "failover", 1000);
  cluster.serve("b", 1100);
  const model::ClusterView complete = std::exchange(cluster.view, {});
  cluster.show(2000);
  cluster.view = complete;
  cluster.show(3000);
  EXPECT_EQ(cluster.film.scenes().size(), 1u);
}

TEST(Film, has_a_limit_and_comes_back_from_its_json) {
  Cluster cluster;
  const char* names[] = {"b", "a"};
  for (int i = 0; i < 50; ++i) {
    for (int doubt = 0; doubt < 60; ++doubt) {
      cluster.view.suspects["c"] = cluster.keyed(model::Suspicion{7, "a", std::string(2000, 'x')});
      cluster.show(10'000 + i);
    }
    cluster.take_over(names[i % 2], "failover", 10'000 + i);
    cluster.serve(names[i % 2], 10'000 + i);
  }
  ASSERT_EQ(cluster.film.scenes().size(), Film::kMostScenes);
  EXPECT_EQ(cluster.film.scenes().back().steps.size(), Film::kMostSteps);
  EXPECT_EQ(cluster.film.scenes().back().steps.back().what, What::serves);
  const std::string text = wire::format_json_value(cluster.film.to_json(), JsonStyle::compact);
  EXPECT_LT(text.size(), 1'000'000u);
  Film again;
  again.load(wire::parse_json_value(text).value());
  EXPECT_EQ(again.scenes(), cluster.film.scenes());
  again.load(wire::parse_json_value(R"([1, {"term": "x"}, {"term": 3, "steps": [{"what": "dances"}, null]}])").value());
  EXPECT_EQ(again.scenes().back().term, 3);
  EXPECT_TRUE(again.scenes().back().steps.empty());
}

TEST(Picture, says_who_streams_from_whom_and_what_is_unknown) {
  wire::Sight status;
  status.scope = "demo <b>";
  status.leader = "a";
  status.members.resize(3);
  const char* names[] = {"a", "b", "c"};
  for (size_t i = 0; i < 3; ++i) status.members[i].name = names[i];
  status.members[0].status.emplace();
  status.members[0].status->replication.resize(2);
  status.members[0].status->replication[0].application_name = "b";
  status.members[0].status->replication[0].state = "streaming";
  status.members[0].status->replication[1].application_name = "c";
  status.members[0].status->replication[1].state = "startup";
  status.members[1].status.emplace();
  status.members[1].lag_bytes = 0;
  model::ClusterView view;
  view.sync = model::Keyed<model::SyncState>{{"a", 1, {"b", "c"}}, 1, 1, 0};
  PictureInput in;
  in.status = &status;
  in.cluster = &view;
  in.etcd = {{"etcd1", true, true}, {"etcd2", std::nullopt, false}};
  const wire::JsonValue told = wire::parse_json_value(picture(in)).value();
  const wire::JsonValue::List& members = *told["members"].as_list();
  EXPECT_EQ(told.text("scope"), "demo <b>");
  EXPECT_EQ(members[1].text("follows"), "a");
  EXPECT_TRUE(members[2]["follows"].is_null());
  EXPECT_EQ(members[1]["lag_bytes"].as_integer(), 0);
  EXPECT_TRUE(members[2]["lag_bytes"].is_null());
  EXPECT_FALSE(members[2].boolean("answers", true));
  EXPECT_EQ(told["sync"].integer("needed"), 1);
  EXPECT_TRUE((*told["etcd"].as_list())[1]["healthy"].is_null());
}

TEST(Picture, tells_nothing_of_an_etcd_that_is_not_heard) {
  wire::Sight status;
  status.leader = "a";
  model::ClusterView view;
  view.poolers["new"].value.clients = 0;
  view.poolers["old"] = {};
  PictureInput in;
  in.status = &status;
  in.cluster = &view;
  const wire::JsonValue fresh = wire::parse_json_value(picture(in)).value();
  EXPECT_EQ(fresh.text("leader"), "a");
  EXPECT_EQ(fresh["poolers"].as_list()->front()["clients"].as_integer(), 0);
  EXPECT_TRUE(fresh["poolers"].as_list()->back()["clients"].is_null());
  in.stale = true;
  const wire::JsonValue stale = wire::parse_json_value(picture(in)).value();
  EXPECT_TRUE(stale["leader"].is_null());
  EXPECT_TRUE(stale["poolers"].is_null());
  EXPECT_FALSE(stale.boolean("healthy", true));
}

// A page elsewhere could send a form here with the password that a browser remembers, or to a member that wants none.
TEST(Access, pages_of_other_sites_change_nothing) {
  const conf::RestapiSettings open;
  const auto status = [&](net::Headers headers) {
    net::Request request;
    request.method = "POST";
    request.headers = std::move(headers);
    auto refusal = rest::refuse(request, {}, open, nullptr);
    return refusal ? refusal->status : 200;
  };
  EXPECT_EQ(status({}), 200) << "curl and patronictl say nothing";
  EXPECT_EQ(status({{"Host", "db1:8008"}, {"Origin", "http://db1:8008"}}), 200);
  EXPECT_EQ(status({{"Host", "db1:8008"}, {"Origin", "http://evil.example"}}), 403);
  EXPECT_EQ(status({{"Host", "db1:8008"}, {"Origin", "null"}}), 403);
  EXPECT_EQ(status({{"Sec-Fetch-Site", "same-origin"}, {"Host", "inner"}, {"Origin", "https://outer"}}), 200)
      << "behind a proxy";
  EXPECT_EQ(status({{"Sec-Fetch-Site", "cross-site"}}), 403);
  EXPECT_EQ(status({{"Sec-Fetch-Site", "same-site"}}), 403) << "another port of this machine is another site's page";
}

TEST(Page, is_complete_and_small) {
  size_t size = 0;
  for (const char* name : {"index.html", "style.css", "main.js", "picture.js", "curves.js", "film.js", "orders.js",
                           "words.js", "icon.svg", "parts.js", "events.js", "results.js", "conditions.js", "api.js"}) {
    const Page* page = find_page(name);
    ASSERT_NE(page, nullptr) << name;
    EXPECT_FALSE(page->text.empty()) << name;
    size += page->text.size();
  }
  EXPECT_LT(size, 150'000u);
  EXPECT_EQ(find_page("../../etc/passwd"), nullptr);
  for (const char* markup : {"innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval("}) {
    for (const char* name : {"main.js", "picture.js", "curves.js", "film.js", "orders.js", "words.js", "parts.js",
                             "events.js", "results.js", "conditions.js", "api.js"}) {
      EXPECT_EQ(find_page(name)->text.find(markup), std::string_view::npos) << name << " uses " << markup;
    }
  }
}

}  // namespace
}  // namespace pgdba::agent::ui
