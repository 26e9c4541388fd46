// Session state, prepared statements and recovery on one connection, without a pool or a core.
#include <gtest/gtest.h>

#include "pool/recovery/commit_guard.h"
#include "unit/pool/fakes.h"
#include "wire/pg_build.h"

namespace pgdba::pool::testing {
namespace {

class PoolPart : public ::testing::Test {
 protected:
  PoolPart() {
    settings.transaction_recovery = RecoveryMode::retry;
    settings.reset_servers = true;
    settings.refresh_statements = false;
    pool.database = &database;
    pool.access.reset = ResetMethod::pipeline;
    pool.context = client.context = server.context = &context;
    client.socket = &host.add("client");
    server.socket = &host.add("server");
    client.parameters = server.parameters = context.parameters.empty();
    client.tracking = Tracking::text;
    client.rewrite = true;
    server.pool_base = &pool;
    server.frontend = &client;
    server.starts = "a:3";
    session.join(&sessions);
    session.attach(client_session);
    statements.join(&table);
    statements.attach(names);
    guard.attach(recovery);
  }

  // The types of the messages that the server has received since the last call.
  std::string sent() {
    server.flush();
    std::string types;
    std::string_view rest = last_sent = std::exchange(FakeHost::of(server).out, {});
    for (wire::Message message; wire::read_message(rest, message) == wire::Scan::complete;
         rest.remove_prefix(message.size()))
      types += message.type;
    return types;
  }
  [[nodiscard]] bool has_sent(std::string_view text) const { return last_sent.find(text) != std::string::npos; }

  std::optional<uint32_t> check_session(std::initializer_list<wire::Value> row) {
    session.tracker.check_if_needed(false);
    std::string message;
    wire::append_data_row(message, {row.begin(), row.size()});
    session.tracker.query().read_row(std::string_view(message).substr(wire::kHeadSize));
    return session.tracker.answered();
  }
  Step parse(std::string_view name, std::string_view text) {
    std::string message;
    wire::append_parse(message, name, text, {});
    return statements.rewrite_parse(message, message.size(), '\0');
  }
  Step query(std::string_view text) {
    std::string message;
    wire::append_query(message, text);
    MessageCursor cursor{message.data(), message.data(), message.data() + message.size(), message.size()};
    guard.requests_begin();
    const Step step = guard.query(cursor, text, false);
    server.requests.push(Request::query);
    guard.requests_sent(message);
    return step;
  }

  FakeHost host;
  Settings settings;
  Database database;
  Context context{host, settings, number_of};
  PoolBase pool;
  PoolSessions sessions;
  StatementTable table{number_of};
  Frontend client;
  Session client_session;
  ClientNames names;
  RecoveryState recovery;
  Backend server;
  CatalogReader catalog{server};
  ServerSession session{server, catalog};
  StatementRelay statements{server, session};
  CommitGuard guard{server, session, statements};
  std::string last_sent;
};

TEST_F(PoolPart, a_suspected_setting_is_read_and_follows_the_client) {
  EXPECT_EQ(session.tracker.unknown(), 0U);
  EXPECT_FALSE(session.tracker.suspect(traces_of("set work_mem = '7MB'"), nullptr));
  EXPECT_EQ(check_session({"s", "work_mem", "374d42"}), 0U);
  EXPECT_EQ(client.parameters->own, (std::vector<Setting>{{"work_mem", "7MB"}}));
  EXPECT_EQ(server.parameters, client.parameters);
}

TEST_F(PoolPart, a_temporary_table_pins_and_invalidates_prepared_statements) {
  EXPECT_TRUE(session.tracker.suspect(traces_of("create temp table t ()"), nullptr));
  EXPECT_EQ(check_session({"t", std::nullopt, std::nullopt}), trace::temporary);
}

TEST_F(PoolPart, the_reset_is_due_only_for_another_client_and_has_no_sync) {
  session.reset.assigned(false);
  EXPECT_FALSE(session.reset.due());
  session.reset.assigned(true);
  ASSERT_TRUE(session.reset.due() && !session.reset.needs_query());
  session.reset.send_pipeline(true, nullptr);
  const std::string types = sent();
  EXPECT_EQ(types.find_first_of("SQ"), std::string::npos);
  for (auto left = std::ranges::count(types, 'E'); left > 0; --left) {
    EXPECT_EQ(server.hidden_queries, 1);
    session.reset.command_completed();
  }
  EXPECT_EQ(server.hidden_queries, 0);
}

TEST_F(PoolPart, a_parse_that_fails_is_undone_on_both_sides) {
  EXPECT_EQ(parse("s", "select 1"), Step::taken);
  EXPECT_TRUE(sent() == "P" && has_sent("PGDBA_"));
  EXPECT_TRUE(names.find("s") != nullptr && statements.size() == 1);
  statements.undo(server.requests.error());
  EXPECT_TRUE(names.find("s") == nullptr && statements.size() == 0);
}

TEST_F(PoolPart, a_bind_prepares_what_the_server_lacks) {
  StatementNames earlier;
  earlier.named.set("s", table.intern(std::string_view("select 1\0\0\0", 11)));
  names.assign(earlier);
  std::string message;
  wire::append_bind(message, "", "s", {});
  const wire::BindMessage parsed = *wire::parse_bind(std::string_view(message).substr(wire::kHeadSize));
  for (const char* expected : {"PB", "B"}) {
    EXPECT_EQ(statements.bind(statements.binding_of("s"), parsed, message.size()), Step::taken);
    EXPECT_EQ(sent(), expected);
  }
}

TEST_F(PoolPart, an_autocommit_write_cannot_commit_before_its_id_has_arrived) {
  EXPECT_EQ(query("insert into t values (1)"), Step::passed);
  sent();
  EXPECT_TRUE(has_sent("BEGIN") && has_sent(kAssignId) && !has_sent("COMMIT"));
  EXPECT_EQ(guard.describe_loss()->outcome, Outcome::not_committed);
}

TEST_F(PoolPart, the_loss_of_a_procedure_call_is_not_recovered) {
  EXPECT_EQ(query("call p()"), Step::passed);
  EXPECT_EQ(sent(), "");
  EXPECT_FALSE(guard.describe_loss());
}

TEST_F(PoolPart, a_repetition_starts_from_the_earlier_statement_names) {
  guard.requests_begin();
  parse("s", "select 1");
  const std::optional<LostTransaction> lost = guard.describe_loss();
  EXPECT_EQ(lost->names_before.named.find("s"), nullptr);
  EXPECT_NE(lost->names_if_completed.named.find("s"), nullptr);
}

TEST_F(PoolPart, a_connection_that_is_marked_for_closing_takes_no_output_and_is_closed_once) {
  client.close({.text = "first"});
  client.close({.text = "second"});
  client.send("late");
  std::vector<std::string> reasons;
  context.agenda.run([&](AgendaItem&, const CloseReason& reason) { reasons.emplace_back(reason.text); },
                     [](AgendaItem&) {}, [](AgendaItem&) {});
  EXPECT_EQ(reasons, std::vector<std::string>{"first"});
  EXPECT_EQ(FakeHost::of(client).all, "");
}

}  // namespace
}  // namespace pgdba::pool::testing
