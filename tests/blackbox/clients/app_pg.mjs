// An application on Node's pg, which sends plain text, and prepares only what has a name. node app_pg.mjs URL NUMBER
import pg from 'pg'

const [url, number] = process.argv.slice(2)
const schema = pg.escapeIdentifier(`we ird,Schema ${number}`), clerk = pg.escapeIdentifier(`clerk ${number}`), orders = `orders_${number}`
const insert = `insert into ${orders} (note) values ($1) returning id`

const print = (...what) => console.log(...what.map(each => typeof each === 'string' ? each : JSON.stringify(each)))
const rows = async (db, text, ...values) => (await db.query(text, values)).rows
const first = async (db, text, ...values) => (await rows(db, text, ...values))[0]
const failure = error => `${error.code} ${error.message}${error.constraint ? ` (${error.constraint})` : ''}`

const parts = {
  async settings(db, other) {
    await db.query(`set search_path to ${schema}, public; set statement_timeout to '7s'`)
    await db.query("set time zone 'Asia/Kathmandu'")
    await db.query("select set_config('app.tenant', $1, false)", [`tenant ${number}`])
    await other.query("set time zone 'America/Caracas'")
    for (let i = 0; i < 4; i++) {
      print(await first(db, `select name, '2024-01-01 12:00+00'::timestamptz::text, current_setting('statement_timeout'),
        current_setting('app.tenant') tenant from places`))
      print(await first(other, "select current_setting('TimeZone') zone, current_setting('statement_timeout') timeout, current_setting('search_path') path"))
    }
    await db.query('begin')
    await db.query("set local statement_timeout to '3s'")
    print(await first(db, 'show statement_timeout'))
    await db.query('commit')
    print(await first(db, 'show statement_timeout'))
    await db.query(`set role ${clerk}`)
    for (let i = 0; i < 3; i++) print(await first(db, 'select current_user, session_user'))
    await db.query('reset role; reset search_path; reset statement_timeout; reset time zone')
    for (let i = 0; i < 3; i++) print(await first(db, "select current_user, current_setting('search_path') path, current_setting('statement_timeout') timeout"))
  },

  async transactions(db, other) {
    await db.query('begin')
    await db.query(insert, ['kept'])
    await db.query('commit')
    await db.query('begin')
    await db.query(insert, ['rolled back'])
    await db.query('rollback')
    await db.query('begin')
    await db.query('savepoint here')
    await db.query(insert, ['kept']).catch(error => print(failure(error)))
    await db.query('select 1').catch(error => print(failure(error)))
    await db.query('rollback to here')
    print(await first(db, insert, 'after the savepoint'), await first(other, `select count(*) from ${orders}`))
    await db.query('commit')
    print(await rows(db, `select * from ${orders} order by id`))
  },

  async statements_with_names(db, other) {
    let sum = 0
    for (let round = 0; round < 3; round++)
      for (let i = 0; i < 250; i++)
        for (const each of [db, other]) sum += (await each.query({ name: `add ${i}`, text: `select $1::int + ${i} as n`, values: [i] })).rows[0].n
    print(sum)
  },

  // By the hooks that pg-copy-streams uses.
  async copy(db) {
    const copy = (text, hooks) => new Promise((resolve, reject) =>
      db.query(Object.assign(new pg.Query(text), hooks)).on('error', reject).on('end', result => resolve(result.rowCount)))
    print(await copy(`copy ${orders} (note) from stdin`, {
      handleCopyInResponse(connection) {
        for (let i = 0; i < 1000; i++) connection.sendCopyFromChunk(Buffer.from(`copied ${i}\n`))
        connection.endCopyFrom()
      }
    }))
    print(await copy(`copy (select note from ${orders} where note like 'copied 99_' order by id) to stdout`, {
      handleCopyData: message => print(message.chunk.toString().trim())
    }))
  },

  async cancel(db) {
    const query = new pg.Query('select pg_sleep(20)')
    const ended = new Promise(resolve => query.on('error', resolve).on('end', resolve))
    db.query(query)
    const request = new pg.Client(url)
    const delivered = new Promise(resolve => request.connection.on('end', resolve))
    setTimeout(() => request.cancel(db, query), 700)
    print(failure(await ended))
    await delivered
    print(await first(db, "select 'goes on' as it"))
  },

  async listen(db, other) {
    const heard = new Promise(resolve => {
      db.on('notification', message => resolve([message.channel, message.payload]))
      setTimeout(resolve, 15000, 'heard nothing').unref()
    })
    await db.query(`listen ${orders}`)
    print(await first(db, "select 'in between' as it"))
    await other.query('select pg_notify($1, $2)', [orders, 'hello'])
    print(await heard)
  },

  async temporary_table(db, other) {
    await db.query('create temporary table basket(n int)')
    for (let i = 0; i < 5; i++) {
      await db.query('insert into basket values ($1)', [i])
      await other.query('select 1')
    }
    print(await first(db, 'select sum(n) from basket'), await first(other, "select to_regclass('basket')"))
  },

  async cursor_with_hold(db, other) {
    await db.query('declare held cursor with hold for select generate_series(1, 10) n')
    for (let i = 0; i < 3; i++) print(await rows(db, 'fetch 3 from held'), await first(other, 'select count(*) from pg_cursors where is_holdable'))
  },

  async advisory_lock(db, other) {
    await db.query('select pg_advisory_lock($1)', [number])
    for (let i = 0; i < 4; i++) print(await first(other, 'select pg_try_advisory_lock($1) got', number))
    print(await first(db, 'select pg_advisory_unlock($1)', number))
  },

  async mistakes(db) {
    for (const text of ['select 1/0', 'selekt', 'select * from nowhere', "select 'x'::int", "do $$ begin raise 'own' using errcode = 'AB123'; end $$"])
      await db.query(text).catch(error => print(failure(error)))
    await db.query('select $1::int', ['no number']).catch(error => print(failure(error)))
  },

  async migration(db, other) {
    const everything = { name: 'everything', text: `select * from ${orders} limit 1` }
    const columns = each => each.query(everything).then(result => result.fields.length, failure)
    await db.query(insert, ['before the migration'])
    print(await columns(db), await columns(other))
    await other.query(`alter table ${orders} add column colour text default 'red'`)
    for (let i = 0; i < 3; i++) print(await columns(db))
    const fresh = new pg.Client(url)
    await fresh.connect()
    for (let i = 0; i < 3; i++) print(await columns(fresh))
    await fresh.end()
  },

  async last_value(db, other) {
    for (let i = 0; i < 3; i++) {
      await db.query(insert, [`numbered ${i}`])
      await other.query('select 1')
      print(await first(db, `select lastval() = max(id) as same from ${orders}`))
    }
  },

  async pool() {
    const pool = new pg.Pool({ connectionString: url })
    print((await Promise.all(Array.from({ length: 30 }, (_, i) => pool.query('select $1::int as n', [i])))).map(result => result.rows[0].n))
    await pool.end()
  }
}

for (const [name, part] of Object.entries(parts)) {
  print(`== ${name}`)
  const db = new pg.Client(url), other = new pg.Client(url)
  await Promise.all([db.connect(), other.connect()])
  await part(db, other).catch(error => print('failed:', failure(error)))
  await Promise.all([db.end(), other.end()])
}
