// An application on Go's pgx, which prepares every statement and keeps 512. app_pgx URL NUMBER
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgconn"
	"github.com/jackc/pgx/v4"
)

var (
	ctx                   = context.Background()
	url, number           = os.Args[1], os.Args[2]
	schema, clerk, orders = pgx.Identifier{"we ird,Schema " + number}.Sanitize(), pgx.Identifier{"clerk " + number}.Sanitize(), "orders_" + number
	own                   = `select name, '2024-01-01 12:00+00'::timestamptz::text, current_setting('statement_timeout'),
		current_setting('app.tenant') from places`
	insert = "insert into " + orders + " (note) values ($1)"
)

func failure(err error) string {
	var refused *pgconn.PgError
	if errors.As(err, &refused) {
		return refused.Code + " " + refused.Message + " " + refused.ConstraintName
	}
	return err.Error()
}

func exec(db *pgx.Conn, text string, values ...interface{}) {
	if _, err := db.Exec(ctx, text, values...); err != nil {
		fmt.Println(failure(err))
	}
}

// The rows, or what went wrong.
func rows(db *pgx.Conn, text string, values ...interface{}) string {
	var all []interface{}
	found, err := db.Query(ctx, text, values...)
	if err == nil {
		defer found.Close()
		for found.Next() {
			row, _ := found.Values()
			all = append(all, row)
		}
		err = found.Err()
	}
	if err != nil {
		return failure(err)
	}
	return fmt.Sprint(all...)
}

func settings(db, other *pgx.Conn) {
	exec(db, "set search_path to "+schema+", public")
	exec(db, "set statement_timeout to '7s'")
	exec(db, "set time zone 'Asia/Kathmandu'")
	exec(db, "select set_config('app.tenant', $1, false)", "tenant "+number)
	exec(other, "set time zone 'America/Caracas'")
	for i := 0; i < 4; i++ {
		fmt.Println(rows(db, own))
		fmt.Println(rows(other, "select current_setting('TimeZone'), current_setting('statement_timeout'), current_setting('search_path')"))
	}
	exec(db, "set role "+clerk)
	for i := 0; i < 3; i++ {
		fmt.Println(rows(db, "select current_user::text, session_user::text"))
	}
	exec(db, "reset role")
	exec(db, "reset all")
	for i := 0; i < 3; i++ {
		fmt.Println(rows(db, "select current_user::text, current_setting('search_path'), current_setting('statement_timeout')"))
	}
}

func transactions(db, other *pgx.Conn) {
	fmt.Println(db.BeginFunc(ctx, func(tx pgx.Tx) error { _, err := tx.Exec(ctx, insert, "kept"); return err }))
	fmt.Println(db.BeginFunc(ctx, func(tx pgx.Tx) error { exec(db, insert, "rolled back"); return errors.New("not today") }))
	fmt.Println(db.BeginTxFunc(ctx, pgx.TxOptions{IsoLevel: pgx.Serializable}, func(tx pgx.Tx) error {
		err := tx.BeginFunc(ctx, func(inner pgx.Tx) error { _, err := inner.Exec(ctx, insert, "kept"); return err })
		fmt.Println(failure(err), rows(db, "show transaction_isolation"), rows(other, "select count(*) from "+orders))
		_, err = tx.Exec(ctx, insert, "after the savepoint")
		return err
	}))
	fmt.Println(rows(db, "select * from "+orders+" order by id"))
}

func moreStatementsThanAreKept(db, other *pgx.Conn) {
	sum := 0
	for round := 0; round < 2; round++ {
		for i := 0; i < 530; i++ {
			for _, each := range []*pgx.Conn{db, other} {
				var n int
				if err := each.QueryRow(ctx, fmt.Sprintf("select $1::int + %d", i), i).Scan(&n); err != nil {
					fmt.Println(failure(err))
					return
				}
				sum += n
			}
		}
	}
	batch := &pgx.Batch{}
	for i := 0; i < 50; i++ {
		batch.Queue("select $1::int", i)
	}
	fmt.Println(sum, db.SendBatch(ctx, batch).Close())
}

func copyBothWays(db, other *pgx.Conn) {
	var notes [][]interface{}
	for i := 0; i < 1000; i++ {
		notes = append(notes, []interface{}{fmt.Sprint("copied ", i)})
	}
	fmt.Println(db.CopyFrom(ctx, pgx.Identifier{orders}, []string{"note"}, pgx.CopyFromRows(notes)))
	var out bytes.Buffer
	fmt.Println(db.PgConn().CopyTo(ctx, &out, "copy (select note from "+orders+" order by id desc limit 3) to stdout"))
	fmt.Println(strings.Split(out.String(), "\n"))
	_, err := db.PgConn().CopyFrom(ctx, strings.NewReader("no number\tx\n"), "copy "+orders+" from stdin")
	fmt.Println(failure(err), rows(db, "select 'goes on'"))
}

func cancel(db, other *pgx.Conn) {
	delivered := make(chan error)
	time.AfterFunc(700*time.Millisecond, func() { delivered <- db.PgConn().CancelRequest(ctx) })
	exec(db, "select pg_sleep(20)")
	<-delivered
	fmt.Println(rows(db, "select 'goes on'"))
}

func listen(db, other *pgx.Conn) {
	exec(db, "listen "+orders)
	fmt.Println(rows(db, "select 'in between'"))
	exec(other, "select pg_notify($1, 'hello')", orders)
	soon, stop := context.WithTimeout(ctx, 15*time.Second)
	defer stop()
	if heard, err := db.WaitForNotification(soon); err == nil {
		fmt.Println(heard.Channel, heard.Payload)
	} else {
		fmt.Println("heard nothing:", err)
	}
}

func stateBetweenTransactions(db, other *pgx.Conn) {
	exec(db, "create temporary table basket(n int)")
	exec(db, "declare held cursor with hold for select generate_series(1, 10)")
	exec(db, "select pg_advisory_lock($1)", number)
	for i := 0; i < 3; i++ {
		exec(db, "insert into basket values ($1)", i)
		fmt.Println(rows(other, "select to_regclass('basket')::text, (select count(*) from pg_cursors where is_holdable)"))
		fmt.Println(rows(db, "fetch 3 from held"))
	}
	fmt.Println(rows(db, "select sum(n) from basket"), rows(db, "select pg_advisory_unlock($1)", number))
}

func lastValue(db, other *pgx.Conn) {
	exec(db, insert, "numbered")
	fmt.Println(rows(db, "select lastval() = max(id) from "+orders))
}

func mistakes(db, other *pgx.Conn) {
	for _, text := range []string{"select 1/0", "selekt", "select * from nowhere", "select 'x'::int", "do $$ begin raise 'own' using errcode = 'AB123'; end $$"} {
		exec(db, text)
	}
}

func migration(db, other *pgx.Conn) {
	everything := "select * from " + orders + " limit 1"
	exec(db, insert, "before the migration")
	fmt.Println(rows(db, everything))
	exec(other, "alter table "+orders+" add column colour text default 'red'")
	for i := 0; i < 3; i++ {
		fmt.Println(rows(db, everything))
	}
	fresh, err := pgx.Connect(ctx, url)
	fmt.Println(err, rows(fresh, everything), rows(fresh, everything), fresh.Close(ctx))
}

func main() {
	for _, part := range []struct {
		name string
		run  func(db, other *pgx.Conn)
	}{
		{"settings", settings}, {"transactions", transactions}, {"more statements than are kept", moreStatementsThanAreKept}, {"copy", copyBothWays},
		{"cancel", cancel}, {"listen", listen}, {"state between transactions", stateBetweenTransactions}, {"mistakes", mistakes}, {"migration", migration},
		{"last value", lastValue},
	} {
		fmt.Println("== " + part.name)
		db, err := pgx.Connect(ctx, url)
		other, failed := pgx.Connect(ctx, url)
		if err != nil || failed != nil {
			fmt.Println(err, failed)
			continue
		}
		part.run(db, other)
		db.Close(ctx)
		other.Close(ctx)
	}
}
