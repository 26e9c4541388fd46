// An application on Node's postgres, which has a pool of ten, prepares every query and sends several at once. node app_postgres.mjs URL NUMBER
import { pipeline } from 'node:stream/promises'
import { Readable } from 'node:stream'
import postgres from 'postgres'

const [url, number] = process.argv.slice(2)
const schema = `we ird,Schema ${number}`, clerk = `clerk ${number}`, table = `orders_${number}`
const print = (...what) => console.log(...what.map(each => typeof each === 'string' ? each : JSON.stringify(each)))
const failure = error => `${error.code} ${error.message}${error.constraint_name ? ` (${error.constraint_name})` : ''}`

// `db` and `other` are connections of the pool for as long as a part has them; `sql` is any.
const parts = {
  async settings(sql, db, other) {
    await db`set search_path to ${sql(schema)}, public`
    await db.unsafe("set statement_timeout to '7s'; set time zone 'Asia/Kathmandu'")
    await db`select set_config('app.tenant', ${`tenant ${number}`}, false)`
    await other`set time zone 'America/Caracas'`
    for (let i = 0; i < 4; i++) {
      print(await db`select name, '2024-01-01 12:00+00'::timestamptz::text, current_setting('statement_timeout'),
        current_setting('app.tenant') tenant from places`)
      print(await other`select current_setting('TimeZone') zone, current_setting('statement_timeout') timeout, current_setting('search_path') path`)
    }
    await db`set role ${sql(clerk)}`
    for (let i = 0; i < 3; i++) print(await db`select current_user, session_user`)
    await db`reset role`
    await db`reset all`
    for (let i = 0; i < 3; i++) print(await db`select current_user, current_setting('search_path') path, current_setting('statement_timeout') timeout`)
  },

  async transactions(sql, db, other) {
    await sql.begin(tx => tx`insert into ${sql(table)} ${sql({ note: 'kept' })}`)
    await sql.begin(async tx => {
      await tx`insert into ${sql(table)} ${sql({ note: 'rolled back' })}`
      throw new Error('not today')
    }).catch(error => print(error.message))
    await sql.begin(async tx => {
      await tx`set local statement_timeout to '3s'`
      await tx.savepoint(inner => inner`insert into ${sql(table)} ${sql({ note: 'kept' })}`).catch(error => print(failure(error)))
      print(await tx`show statement_timeout`, await other`select count(*) from ${sql(table)}`)
      await tx`insert into ${sql(table)} ${sql({ note: 'after the savepoint' })}`
    })
    print(await sql`select * from ${sql(table)} order by id`, await sql`show statement_timeout`)
  },

  async many_statements(sql, db, other) {
    let sum = 0
    for (let round = 0; round < 3; round++)
      for (let i = 0; i < 250; i++)
        for (const each of [db, other]) sum += (await each.unsafe(`select $1::int + ${i} as n`, [i], { prepare: true }))[0].n
    print(sum)
    print((await Promise.all(Array.from({ length: 300 }, (_, i) => sql`select ${i}::int as n`))).every(([row], i) => row.n === i))
  },

  async copy(sql) {
    await pipeline(Readable.from(Array.from({ length: 1000 }, (_, i) => `copied ${i}\n`)), await sql`copy ${sql(table)} (note) from stdin`.writable())
    for await (const chunk of await sql`copy (select note from ${sql(table)} order by id desc limit 3) to stdout`.readable()) print(chunk.toString())
    await pipeline(Readable.from(['no number\tx\n']), await sql`copy ${sql(table)} from stdin`.writable())
  },

  async cancel(sql, db) {
    const query = db`select pg_sleep(20)`
    setTimeout(() => query.cancel(), 700)
    await query.catch(error => print(failure(error)))
    await new Promise(resolve => setTimeout(resolve, 300))  // the driver does not report the end of a cancel request
    print(await db`select 'goes on' as it`)
  },

  async listen(sql) {
    let hear
    const heard = new Promise(resolve => hear = resolve)
    const { unlisten } = await sql.listen(table, hear)
    await sql.notify(table, 'hello')
    setTimeout(hear, 15000, 'heard nothing').unref()
    print(await heard)
    await unlisten()
  },

  async temporary_table(sql, db, other) {
    await db`create temporary table basket(n int)`
    for (let i = 0; i < 5; i++) {
      await db`insert into basket values (${i})`
      await other`select 1`
    }
    print(await db`select sum(n) from basket`, await other`select to_regclass('basket')`)
  },

  async cursors(sql, db, other) {
    const sizes = []
    for await (const rows of sql`select generate_series(1, 100) n`.cursor(30)) sizes.push(rows.length)
    print(sizes)
    await db`declare held cursor with hold for select generate_series(1, 10) n`
    for (let i = 0; i < 3; i++) print(await db`fetch 3 from held`, await other`select count(*) from pg_cursors where is_holdable`)
  },

  async advisory_lock(sql, db, other) {
    await db`select pg_advisory_lock(${number})`
    for (let i = 0; i < 4; i++) print(await other`select pg_try_advisory_lock(${number}) got`)
    print(await db`select pg_advisory_unlock(${number})`)
  },

  async mistakes(sql) {
    for (const text of ['select 1/0', 'selekt', 'select * from nowhere', "select 'x'::int", "do $$ begin raise 'own' using errcode = 'AB123'; end $$"])
      await sql.unsafe(text, [], { prepare: true, simple: false }).catch(error => print(failure(error)))
  },

  async migration(sql, db, other) {
    const columns = each => each`select * from ${sql(table)} limit 1`.then(rows => rows.columns.length, failure)
    await sql`insert into ${sql(table)} ${sql({ note: 'before the migration' })}`
    print(await columns(sql), await columns(db), await columns(other))
    await other`alter table ${sql(table)} add column colour text default 'red'`
    for (let i = 0; i < 3; i++) print(await columns(sql), await columns(db))
    const fresh = postgres(url, { max: 1 })
    for (let i = 0; i < 3; i++) print(await columns(fresh))
    await fresh.end()
  },

  async last_value(sql, db, other) {
    for (let i = 0; i < 3; i++) {
      await db`insert into ${sql(table)} ${sql({ note: `numbered ${i}` })}`
      await other`select 1`
      print(await db`select lastval() = max(id) as same from ${sql(table)}`)
    }
  }
}

for (const [name, part] of Object.entries(parts)) {
  print(`== ${name}`)
  const sql = postgres(url)
  const db = await sql.reserve(), other = await sql.reserve()
  await part(sql, db, other).catch(error => print('failed:', failure(error)))
  db.release()
  other.release()
  await sql.end()
}
