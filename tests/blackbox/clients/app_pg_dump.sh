#!/bin/sh
# pg_dump and pg_restore, and a dump that psql reads. sh app_pg_dump.sh URL NUMBER
url=$1 number=$2
schema="we ird,Schema $number" directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
query() { psql -X -At "$url" "$@" 2>&1; }
# A newer pg_dump puts a random word around its text.
text() { grep -vE '^\\(un)?restrict '; }

query -q <<SQL
set search_path to "$schema";
create type colour as enum ('red', 'green');
create table things(id int generated always as identity primary key, what colour, made timestamptz default '2024-01-01 12:00+00', size float8);
insert into things(what, size) select case n % 2 when 0 then 'red' else 'green' end::colour, n / 3.0 from generate_series(1, 500) n;
create view red as select * from things where what = 'red';
create function twice(n int) returns int language sql as 'select n * 2';
create index on things (size);
SQL

echo '== dump'
pg_dump -n "\"$schema\"" -Fc -f "$directory/dump" "$url" 2>&1
pg_dump -n "\"$schema\"" "$url" > "$directory/before.sql" 2>&1
text < "$directory/before.sql" | md5sum
pg_dump -n "\"$schema\"" -s "$url" 2>&1 | text

echo '== settings of others after a dump'
for i in 1 2 3 4; do query -c 'show search_path' -c 'show statement_timeout' -c 'show row_security'; done

echo '== restore'
query -c "drop schema \"$schema\" cascade" | tail -n 1
pg_restore -d "$url" "$directory/dump" 2>&1
pg_dump -n "\"$schema\"" "$url" > "$directory/after.sql" 2>&1
text < "$directory/after.sql" | md5sum

echo '== restore in one transaction, and over what is there'
pg_restore -d "$url" --clean --if-exists -1 "$directory/dump" 2>&1
pg_restore -d "$url" "$directory/dump" 2>&1 | tail -n 3

echo '== a dump that psql reads'
query -c "drop schema \"$schema\" cascade" | tail -n 1
query -q -f "$directory/before.sql"
query -c "select count(*), sum(size) from \"$schema\".red"
for i in 1 2 3 4; do query -c 'show search_path' -c 'show statement_timeout' -c 'show row_security'; done
