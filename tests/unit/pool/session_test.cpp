// What a client has of its own in servers that others use, too.
//
// In these scripts ask(search_path) is our question to a server, and own(search_path,x) or has(t) a row of its answer.
#include "unit/pool/rig.h"

namespace pgdba::pool::testing {
namespace {

TEST(PoolSession, is_the_clients_own) {
  static const ScriptRow rows[] = {
      {"a SET follows its client, and no other one has it", R"x(
       a: Q(set search_path = x)
       > 1: Q(set search_path = x)
       1: C(SET) Z(I)
       > 1: ask(search_path)
       > a: C(SET) Z(I)
       1: own(search_path,x, y) C(SELECT 1) Z(I)
       b: Q(select 2)
       > 1: Q(RESET "search_path";) Q(select 2)
       1: C(RESET) Z(I)
       1: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 1: Q(SET TRANSACTION ISOLATION LEVEL READ COMMITTED;SELECT pg_catalog.set_config(E'search_path',E'x, y',false) IS NULL;) Q(select 1)
       1: T D(z) C(SELECT 1) Z(I) D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
      )x"},
      {"a cancel request of a client that has left during the check does not hit the next client", R"x(
       a: Q(set search_path = x)
       > 1: Q(set search_path = x)
       a! cancel
       > 1! cancel
       1: C(SET) Z(I)
       > 2! connect
       2! up
       > 2: backends
       2: D() D(f) D(1) Z(I)
       > 1: ask(search_path)
       > 2: X
       > a: C(SET) Z(I)
       > 2! closed
       a! gone
       > a! closed
       b: Q(select 2)
       1: own(search_path,x) C(SELECT 1) Z(I)
       1! cancelled
       > 1: Q(RESET "search_path";) Q(select 2)
      )x"},
      {"a role: as it is after a ROLLBACK; what is refused is said", R"x(
       a: Q(begin)
       > 1: Q(begin)
       1: C(BEGIN) Z(T)
       > a: C(BEGIN) Z(T)
       a: Q(set role admin)
       > 1: Q(set role admin)
       1: C(SET) Z(T)
       > a: C(SET) Z(T)
       a: Q(rollback)
       > 1: Q(rollback)
       1: C(ROLLBACK) Z(I)
       > 1: ask(session_authorization,role)
       > a: C(ROLLBACK) Z(I)
       a: Q(select 1)
       1: own(session_authorization,u) own(role,none) C(SELECT 2) Z(I)
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       a: Q(set role admin)
       > 1: Q(set role admin)
       1: C(SET) Z(I)
       > 1: ask(session_authorization,role)
       > a: C(SET) Z(I)
       1: own(session_authorization,u) own(role,admin) C(SELECT 2) Z(I)
       b: Q(select 2)
       > 1: Q(SET SESSION AUTHORIZATION DEFAULT;RESET ROLE;) Q(select 2)
       1: C(SET) C(RESET) Z(I) D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       a: Q(select 1)
       > 1: Q(SET "role"=E'admin';)
       1: E(42501,permission denied to set role "admin") Z(I)
       > 1: X
       > a: F(42501,invalid server parameter: permission denied to set role "admin")
       > a! closed
       > 1! closed
       b: Q(select 2)
       > 2! connect
      )x"},
      {"temporary tables keep their server", R"x(
       a: Q(create temp table t (a int))
       > 1: Q(create temp table t (a int))
       1: C(CREATE TABLE) Z(I)
       > 1: ask(temporary)
       > a: C(CREATE TABLE) Z(I)
       b: Q(select 2)
       1: has(t) C(SELECT 1) Z(I)
       > 2! connect
       a: Q(select 1)
       > 1: Q(select 1)
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       a: Q(drop table t)
       > 1: Q(drop table t)
       1: C(DROP TABLE) Z(I)
       > 1: ask(temporary)
       > a: C(DROP TABLE) Z(I)
       1: C(SELECT 0) Z(I)
       > 1: Q(select 2)
       1: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
      )x"},
      {"LISTEN keeps it, too, and leaves with its client", R"x(
       a: Q(listen x)
       > 1: Q(listen x)
       1: C(LISTEN) Z(I)
       > 1: ask(channel)
       > a: C(LISTEN) Z(I)
       1: has(n) C(SELECT 1) Z(I)
       1: A
       > a: A
       a! gone
       > 1: Q(DISCARD ALL)
       > a! closed
       b: Q(select 2)
       1: C(DISCARD ALL) Z(I)
       > 1: Q(select 2)
      )x"},
      {"who leaves with a question open leaves the server in order", R"x(
       a: Q(set search_path = x)
       > 1: Q(set search_path = x)
       1: C(SET) Z(I)
       > 1: ask(search_path)
       > a: C(SET) Z(I)
       a: X
       1: own(search_path,x) C(SELECT 1) Z(I)
       > a! closed
       b: Q(select 2)
       > 1: Q(RESET "search_path";) Q(select 2)
      )x"},
      {"who leaves right after LOAD takes the server along", R"x(
       a: Q(load 'x'; listen y)
       > 1: Q(load 'x'; listen y)
       1: C(LOAD) C(LISTEN) Z(I)
       > 1: ask(channel)
       > a: C(LOAD) C(LISTEN) Z(I)
       a! gone
       > a! closed
       1: has(n) C(SELECT 1) Z(I)
       > 1: X
       > 1! closed
      )x"},
      {"what ends with its transaction is no setting of the session", R"x(
       a: Q(set transaction_read_only = on)
       > 1: Q(set transaction_read_only = on)
       1: C(SET) Z(I)
       > 1: ask(settings)
       > a: C(SET) Z(I)
       1: own(transaction_read_only,off) C(SELECT 1) Z(I)
       b: Q(select 2)
       > 1: Q(select 2)
      )x"},
      {"lastval() of somebody else is unknown", R"x(
       a: Q(select lastval())
       > 1: Q(DISCARD SEQUENCES) Q(select lastval())
       1: C(DISCARD SEQUENCES) Z(I) E(55000,lastval is not yet defined in this session) Z(I)
       > a: E(55000,lastval is not yet defined in this session) Z(I)
       a: Q(select nextval('s'))
       > 1: Q(select nextval('s'))
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       a: Q(select lastval())
       > 1: Q(select lastval())
       1: D(a1) C(SELECT 1) Z(I)
       > a: D(a1) C(SELECT 1) Z(I)
       b: Q(select lastval())
       > 1: Q(DISCARD SEQUENCES) Q(select lastval())
      )x"},
      {"a named statement that asks for it, too", R"x(
       a: P(s1,select lastval()) B(,s1) E S
       > 1: Q(DISCARD SEQUENCES) P($1,select lastval()) B(,$1) E S
       1: C(DISCARD SEQUENCES) Z(I) 1 2 D(a1) C(SELECT 1) Z(I)
       > a: 1 2 D(a1) C(SELECT 1) Z(I)
       1! lost
       > 1: X
       > 1! closed
       b: Q(select nextval('s'))
       > 2! connect
       2! up
       > 2: Q(select nextval('s'))
       2: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       a: B(,s1) E S
       > 2: Q(DISCARD SEQUENCES) P($1,select lastval()) B(,$1) E S
      )x"},
      {"an unnamed one that follows to a server of somebody else", R"x(
       a: P(,select lastval()) S
       > 1: Q(DISCARD SEQUENCES) P(,select lastval()) S
       1: C(DISCARD SEQUENCES) Z(I) 1 Z(I)
       > a: 1 Z(I)
       b: Q(select nextval('s'))
       > 1: Q(select nextval('s'))
       1: D(b1) C(SELECT 1) Z(I)
       > b: D(b1) C(SELECT 1) Z(I)
       a: B(,) E S
       > 1: Q(DISCARD SEQUENCES) P(,select lastval()) B(,) E S
      )x"},
      {"a statement that would pin its client is refused before it runs", R"x(
       a: Q(listen x)
       > 1: Q(statement refused by the pooler)
       1: E(42601,syntax error) Z(I)
       > a: E(0A000,this session would need a dedicated server connection, which session_pinning forbids) Z(I)
       a: Q(select take(7))
       > 1: Q(select take(7))
       1: D(a1) C(SELECT 1) Z(I)
       > 1: catalog
       > a: D(a1) C(SELECT 1) Z(I)
       1: E(42501,permission denied) Z(I)
       > 1: ask(settings,temporary,channel,cursor,lock,prepared)
       1: has(l) C(SELECT 1) Z(I)
       tick 1
       a: Q(select 1)
       > 1: Q(select 1)
      )x",
       [](Rig& rig) { rig.settings.refuse_pins = true; }},
      {"a listener that loses its server has nothing in doubt", R"x(
       a: Q(listen x)
       > 1: Q(listen x)
       1: C(LISTEN) Z(I)
       > 1: ask(channel)
       > a: C(LISTEN) Z(I)
       1: has(n) C(SELECT 1) Z(I)
       1! lost
       > 1: X
       > a: F(08006,server conn crashed?)
       > 1! closed
       > a! closed
      )x"},
      {"nor has the owner of a temporary table", R"x(
       a: Q(create temp table t ())
       > 1: Q(create temp table t ())
       1: C(CREATE TABLE) Z(I)
       > 1: ask(temporary)
       > a: C(CREATE TABLE) Z(I)
       1: has(t) C(SELECT 1) Z(I)
       1! lost
       > 1: X
       > a: F(08006,server conn crashed?)
       > 1! closed
       > a! closed
      )x"},
      {"what the startup packet wants", R"x(
       c! in statement_timeout=5s options=-csearch_path=q
       c: Q(select 3)
       > 1: Q(SET TRANSACTION ISOLATION LEVEL READ COMMITTED;SELECT pg_catalog.set_config(E'search_path',E'q',false) IS NULL;SET "statement_timeout"=E'5s';)
       1: C(SET) D(x) C(SELECT) Z(I)
       > 1: Q(select 3)
       1: D(c1) C(SELECT 1) Z(I)
       > c: D(c1) C(SELECT 1) Z(I)
      )x"},
      {"DEALLOCATE of a name that is another one on the server", R"x(
       a: P(s1,one) S
       > 1: P($1,one) S
       1: 1 Z(I)
       > a: 1 Z(I)
       a: Q(DEALLOCATE s1)
       > 1: CS($0) P($0,) Q(DEALLOCATE "PGDBA_00000000000000000000000000000000")
       1: 3 1 C(DEALLOCATE) Z(I)
       > a: C(DEALLOCATE) Z(I)
       a: P(s1,two) S
       > 1: P($2,two) S
       1: 1 Z(I)
       > a: 1 Z(I)
       a: Q(DEALLOCATE s1) P(s1,three) S
       > 1: CS($0) P($0,) Q(DEALLOCATE "PGDBA_00000000000000000000000000000000")
       1: 3 1 C(DEALLOCATE) Z(I)
       > 1: P($3,three) S
       > a: C(DEALLOCATE) Z(I)
      )x"},
      {"a notification that comes with the answer to the question", R"x(
       a: Q(listen x)
       > 1: Q(listen x)
       1: C(LISTEN) Z(I)
       > 1: ask(channel)
       > a: C(LISTEN) Z(I)
       1: A has(n) C(SELECT 1) Z(I) A
       > a: A A
      )x"},
      {"DEALLOCATE of a name that may be gone by then", R"x(
       a: P(s1,one) S
       > 1: P($1,one) S
       1: 1 Z(I)
       > a: 1 Z(I)
       a: Q(deallocate all) Q(deallocate s1)
       > 1: Q(deallocate all)
       1: C(DEALLOCATE ALL) Z(I)
       > 1: Q(deallocate s1)
       > a: C(DEALLOCATE ALL) Z(I)
      )x"},
      {"the unnamed statement follows, and nobody binds another client's", R"x(
       a: P(,one) DS() S
       > 1: P(,one) DS() S
       1: 1 t T Z(I)
       > a: 1 t T Z(I)
       b: P(,two) B(,) E S
       > 1: P(,two) B(,) E S
       1: 1 2 D(b1) C(x) Z(I)
       > b: 1 2 D(b1) C(x) Z(I)
       a: B(,) E S
       > 1: P(,one) B(,) E S
       1: 1 2 D(a1) C(x) Z(I)
       > a: 2 D(a1) C(x) Z(I)
       b: B(,) E S
       > 1: CS() B(,) E S
       1: 3 E(26000,unnamed prepared statement does not exist) Z(I)
       > b: E(26000,unnamed prepared statement does not exist) Z(I)
      )x"},
  };
  for (const ScriptRow& row : rows) expect_script(row);
}

}  // namespace
}  // namespace pgdba::pool::testing
