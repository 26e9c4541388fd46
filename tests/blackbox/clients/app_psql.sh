#!/bin/sh
# What people type into psql, and scripts of it. sh app_psql.sh URL NUMBER
url=$1 number=$2

# Each part is a connection of its own, which goes on after an error.
part() {
  echo "== $1"
  psql -X -a -v number="$number" -v schema="we ird,Schema $number" -v clerk="clerk $number" -v orders="orders_$number" "$url" 2>&1 | sed 's/PID [0-9]*/PID …/'
}

part settings <<'SQL'
set search_path to :"schema", public;
set statement_timeout to '7s'; set time zone 'Asia/Kathmandu';
select set_config('app.tenant', 'tenant ' || :number, false);
select name, timestamptz '2024-01-01 12:00+00', current_setting('statement_timeout'), current_setting('app.tenant') from places;
select name, timestamptz '2024-01-01 12:00+00', current_setting('statement_timeout'), current_setting('app.tenant') from places;
\dt places
\d places
show search_path;
set role :"clerk";
select current_user, session_user;
select current_user, session_user;
reset role;
reset all;
select current_user, current_setting('search_path'), current_setting('statement_timeout');
select current_user, current_setting('search_path'), current_setting('statement_timeout');
\encoding latin1
show client_encoding;
show client_encoding;
SQL

part transactions <<'SQL'
\set ON_ERROR_ROLLBACK on
begin;
insert into :orders (note) values ('kept');
insert into :orders (note) values ('kept');
commit;
\set ON_ERROR_ROLLBACK off
begin; insert into :orders (note) values ('rolled back'); rollback;
begin;
set local statement_timeout to '3s';
select 1/0;
select 1;
commit;
\set AUTOCOMMIT off
insert into :orders (note) values ('without a begin') returning id;
\echo :ROW_COUNT :SQLSTATE
commit;
select * from :orders;
SQL

part statements <<'SQL'
prepare doubled(int) as select $1 * 2;
execute doubled(1);
execute doubled(2);
select name, parameter_types from pg_prepared_statements where from_sql;
select name, parameter_types from pg_prepared_statements where from_sql;
select format('select %s, %L', n, 'of gexec') from generate_series(1, 3) n \gexec
select 1 as one, 'x' as two \gdesc
select 5 as five \gset
\echo :five
deallocate doubled;
execute doubled(3);
SQL

part copy <<'SQL'
\copy (select 'copied ' || n from generate_series(1, 5) n) to stdout
copy :orders (note) from stdin;
one
two
\.
select note from :orders order by id;
copy :orders from stdin;
no number	x
\.
SQL

part 'state between transactions' <<'SQL'
create temporary table basket(n int);
insert into basket values (1);
insert into basket values (2);
select sum(n) from basket;
declare held cursor with hold for select generate_series(1, 10);
fetch 2 from held;
fetch 2 from held;
select pg_advisory_lock(:number);
select pg_advisory_unlock(:number);
listen :orders;
select 'in between';
notify :orders, 'hello';
select 'heard by now';
discard all;
select to_regclass('basket');
SQL

part 'last value' <<'SQL'
insert into :orders (note) values ('numbered');
select lastval() = max(id) from :orders;
SQL

part migration <<'SQL'
select count(*) from :orders;
alter table :orders add column colour text default 'red';
select * from :orders order by id limit 1;
create index concurrently on :orders (colour);
vacuum :orders;
\d :orders
SQL

part cancel <<'SQL'
-- Ctrl-C ends a script
\! (sleep 0.7; kill -INT $PPID) &
select pg_sleep(20);
SQL
