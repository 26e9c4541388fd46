// Executes the requests of crash_clients.py, which describes the protocol. crashes_pgx PORT URL…
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/jackc/pgx/v4"
)

func execute(conn *pgx.Conn, sql, parameter string) (int64, []string, error) {
	if parameter == "" {
		tag, err := conn.Exec(context.Background(), sql)
		return tag.RowsAffected(), nil, err
	}
	number, err := strconv.Atoi(parameter)
	check(err)
	rows, err := conn.Query(context.Background(), sql, number)
	if err != nil {
		return 0, nil, err
	}
	var values []string
	for rows.Next() {
		row, err := rows.Values()
		check(err)
		values = append(values, fmt.Sprint(row[0]))
	}
	return rows.CommandTag().RowsAffected(), values, rows.Err()
}

func serve(conn *pgx.Conn, control net.Conn, running *sync.WaitGroup) {
	defer running.Done()
	for lines := bufio.NewScanner(control); lines.Scan(); {
		sql, parameter, _ := strings.Cut(lines.Text(), "\t")
		count, values, err := execute(conn, sql, parameter)
		state, text := "00000", strings.Join(values, ",")
		if err != nil {
			state, text = "none", strings.ReplaceAll(err.Error(), "\n", " ")
			var reported interface{ SQLState() string }
			if errors.As(err, &reported) {
				state = reported.SQLState()
			}
		}
		fmt.Fprintf(control, "%s\t%d\t%s\n", state, count, text)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	var running sync.WaitGroup
	for _, url := range os.Args[2:] {
		conn, err := pgx.Connect(context.Background(), url)
		check(err)
		control, err := net.Dial("tcp", "127.0.0.1:"+os.Args[1])
		check(err)
		running.Add(1)
		go serve(conn, control, &running)
	}
	running.Wait()
}
