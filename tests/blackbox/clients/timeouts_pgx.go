// Connects as docs/connect.md describes, then runs one statement from standard input. timeouts_pgx URL
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v4"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	config, err := pgx.ParseConfig(os.Args[1])
	check(err)
	config.ConnectTimeout = 10 * time.Second
	conn, err := pgx.ConnectConfig(context.Background(), config)
	check(err)
	fmt.Println("connected")
	input, err := io.ReadAll(os.Stdin)
	check(err)
	statement := string(input)
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	_, err = conn.Exec(ctx, statement)
	check(err)
}
