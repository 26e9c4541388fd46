# An application on Rails' ActiveRecord, which sets up each connection by SET and keeps a thousand statements. ruby app_activerecord.rb URL NUMBER
require 'active_record'

URL, NUMBER = ARGV
WRONG = ['select 1/0', 'selekt', 'select * from nowhere', "select 'x'::int", "do $$ begin raise 'own' using errcode = 'AB123'; end $$"].freeze
$stdout.sync = true
Thread.report_on_exception = false

class Order < ActiveRecord::Base
  self.table_name = "orders_#{NUMBER}"
  establish_connection("#{URL}?pool=2")
end

# A second connection, as an application with two databases has it.
class Elsewhere < ActiveRecord::Base
  self.abstract_class = true
  establish_connection(URL)
end

def attempt
  yield
rescue ActiveRecord::ActiveRecordError, PG::Error => e
  p [e.class, e.message]
end

def other(text) = Elsewhere.connection.select_value(text)

PARTS = {
  settings: lambda do |db|
    p db.select_rows("select current_setting('TimeZone'), current_setting('intervalstyle'), current_setting('client_min_messages')")
    db.schema_search_path = "\"we ird,Schema #{NUMBER}\", public"
    db.execute("set statement_timeout to '7s'")
    db.execute("select set_config('app.tenant', 'tenant #{NUMBER}', false)")
    Elsewhere.connection.execute("set time zone 'America/Caracas'")
    4.times do
      p db.select_rows("select name, current_setting('TimeZone'), current_setting('statement_timeout'), current_setting('app.tenant') from places")
      p other("select current_setting('TimeZone') || current_setting('statement_timeout') || current_setting('search_path')")
    end
    p db.table_exists?('places'), db.current_schema, db.schema_search_path
    db.execute("set role \"clerk #{NUMBER}\"")
    3.times { p db.select_rows('select current_user, session_user') }
    db.execute('reset role')
    db.reset!  # rollback, discard all, and the SETs of a new connection
    3.times { p db.select_rows("select current_user, current_setting('TimeZone'), current_setting('statement_timeout'), current_setting('search_path')") }
  end,
  transactions: lambda do |_db|
    Order.transaction { Order.create!(note: 'kept') }
    Order.transaction { Order.create!(note: 'rolled back') && raise(ActiveRecord::Rollback) }
    Order.transaction(isolation: :serializable) do
      attempt { Order.transaction(requires_new: true) { Order.create!(note: 'kept') } }
      p Order.connection.select_value('show transaction_isolation'), other("select count(*) from orders_#{NUMBER}")
      Order.create!(note: 'after the savepoint')
    end
    p Order.order(:id).map(&:attributes), Order.where(note: 'kept').update_all(note: 'changed'), Order.lock.find_by(note: 'changed').id
  end,
  more_statements_than_are_kept: lambda do |db|
    add = ->(i) { db.select_all("select $1::int + #{i} n", 'SQL', [i], preparable: true).rows[0][0] }
    p (0...1050).sum(&add), (0...100).sum(&add)
    db.clear_cache!
    p Order.find_by(id: 1)
  end,
  threads: lambda do |_db|
    Order.connection_pool.release_connection
    threads = Array.new(4) { |i| Thread.new { Order.connection_pool.with_connection { Order.create!(note: "thread #{i}").note } } }
    p threads.map(&:value)
    p Order.count
  end,
  copy: lambda do |db|
    raw = db.raw_connection
    raw.copy_data("copy orders_#{NUMBER} (note) from stdin") { 1000.times { |i| raw.put_copy_data("copied #{i}\n") } }
    raw.copy_data("copy (select note from orders_#{NUMBER} where note like 'copied 99_' order by id) to stdout") do
      while (row = raw.get_copy_data) do p row end
    end
    p Order.where("note like 'copied %'").delete_all
  end,
  cancel: lambda do |db|
    attempt { db.transaction { db.execute("set local statement_timeout to '200ms'") && db.execute('select pg_sleep(2)') } }
    p db.select_value("select 'goes on' from pg_sleep(0.3)"), db.active?
  end,
  listen: lambda do |db|
    db.execute("listen orders_#{NUMBER}")
    Elsewhere.connection.execute("notify orders_#{NUMBER}, 'hello'")
    db.raw_connection.wait_for_notify(3) { |channel, _pid, payload| p [channel, payload] } || p('heard nothing')
    db.execute('unlisten *')
  end,
  temporary_table: lambda do |db|
    db.create_table(:baskets, temporary: true) { |t| t.integer :n }
    basket = Class.new(Order) { self.table_name = 'baskets' }
    5.times { |i| basket.create!(n: i) && other('select 1') }
    p basket.sum(:n), other("select to_regclass('baskets')::text")
    db.drop_table(:baskets)
  end,
  advisory_lock: lambda do |db|
    # As its migrations take it.
    p db.get_advisory_lock(NUMBER.to_i)
    4.times { p other("select pg_try_advisory_lock(#{NUMBER})") }
    p db.release_advisory_lock(NUMBER.to_i)
  end,
  mistakes: lambda do |db|
    WRONG.each { |text| attempt { db.execute(text) } }
    attempt { Order.find(-1) }
  end,
  migration: lambda do |db|
    Order.create!(note: 'before the migration')
    p Order.first.attributes.size
    Elsewhere.connection.execute("alter table orders_#{NUMBER} add column colour text default 'red'")
    3.times { p Order.find_by(note: 'before the migration').attributes.size }
    attempt { Order.transaction { Order.first } }
    Order.reset_column_information
    db.add_index(Order.table_name, :colour, algorithm: :concurrently)
    p Order.first.colour, db.indexes(Order.table_name).map(&:columns)
  end,
  last_value: lambda do |db|
    3.times { p Order.create!(note: 'numbered', colour: 'blue').id == db.select_value('select lastval()') && Order.delete_by(note: 'numbered') }
  end
}.freeze

PARTS.each do |name, part|
  puts "== #{name}"
  Order.connection.verify! # as before each request of Rails: a session may have ended with its primary
  attempt { part.call(Order.connection) }
end
