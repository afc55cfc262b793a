// The application for pgx, with its pool.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/jackc/pgconn"
	"github.com/jackc/pgx/v4"
	"github.com/jackc/pgx/v4/pgxpool"
)

const (
	attempts        = 5
	insert          = "INSERT INTO entries (key, item) VALUES ($1, $2)"
	insertDuplicate = "INSERT INTO entries (id) VALUES ($1)"
)

var (
	background = context.Background()
	pool       *pgxpool.Pool
)

func stateOf(err error) string {
	var reported *pgconn.PgError
	if errors.As(err, &reported) {
		return reported.Code
	}
	return "-"
}

// work is the body of a transaction.
type work = func(pgx.Tx) error

func statement(text string, arguments ...any) work {
	return func(transaction pgx.Tx) error {
		_, err := transaction.Exec(background, text, arguments...)
		return err
	}
}

func subtransaction(inner work) work {
	return func(outer pgx.Tx) error { return outer.BeginFunc(background, inner) }
}

// transact runs steps in one transaction, up to the first error.
func transact(steps ...work) error {
	return pool.BeginFunc(background, func(transaction pgx.Tx) error {
		for _, step := range steps {
			if err := step(transaction); err != nil {
				return err
			}
		}
		return nil
	})
}

func nested(key int) error {
	return transact(statement(insert, key, 1), subtransaction(statement(insert, key, 2)), statement(insert, key, 3))
}

func catching(key int, inner work, catchesAll bool) (string, error) {
	items := "1"
	err := transact(statement(insert, key, 1), func(outer pgx.Tx) error {
		err := outer.BeginFunc(background, inner)
		if err == nil {
			items = "1 2"
		} else if catchesAll || stateOf(err) == "23505" {
			return nil
		}
		return err
	})
	return items, err
}

func batch(key int) *pgx.Batch {
	batch := &pgx.Batch{}
	batch.Queue(insert, key, 1)
	batch.Queue(insert, key, 2)
	return batch
}

// run returns the items that a command has written if it has no error.
func run(command string, key int) (items string, err error) {
	switch command {
	case "open":
		if pool != nil {
			pool.Close()
		}
		pool, err = pgxpool.Connect(background, "pool_max_conns=1")
		return "", err
	case "autocommit":
		_, err = pool.Exec(background, insert, key, 1)
		return "1", err
	case "plain":
		return "1 2", transact(statement(insert, key, 1), statement(insert, key, 2))
	case "nested":
		return "1 2 3", nested(key)
	case "retry":
		err = nested(key)
		for attempt := 1; attempt < attempts && stateOf(err) == "40001"; attempt++ {
			err = nested(key)
		}
		return "1 2 3", err
	case "duplicate":
		return catching(key, statement(insertDuplicate, 0), false)
	case "catch_all":
		return catching(key, statement(insert, key, 2), true)
	case "catch_all_duplicate":
		return catching(key, statement(insertDuplicate, 0), true)
	case "batch":
		return "1 2", transact(func(transaction pgx.Tx) error { return transaction.SendBatch(background, batch(key)).Close() })
	case "implicit_batch":
		return "1 2", pool.SendBatch(background, batch(key)).Close()
	}
	panic(command)
}

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var command string
		var key int
		if _, err := fmt.Sscan(input.Text(), &command, &key); err != nil {
			panic(err)
		}
		if items, err := run(command, key); err == nil {
			fmt.Println("returned", items)
		} else {
			fmt.Println("raised", stateOf(err), strings.ReplaceAll(err.Error(), "\n", " "))
		}
	}
}
