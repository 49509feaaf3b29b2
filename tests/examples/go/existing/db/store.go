// Package db stands for a service that has no outbox yet. The check follows the Go page in a copy of it.
// It has an old Go and pgx, golang-migrate, Queries as sqlc writes them, and a transaction helper that hides its Tx.
package db

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

type DBTX interface {
	Exec(context.Context, string, ...any) (pgconn.CommandTag, error)
	QueryRow(context.Context, string, ...any) pgx.Row
}

type Queries struct{ db DBTX }

func New(db DBTX) *Queries { return &Queries{db} }

func (q *Queries) Open(ctx context.Context, name string, cents int64) error {
	_, err := q.db.Exec(ctx, "INSERT INTO account VALUES ($1, $2)", name, cents)
	return err
}

func (q *Queries) Add(ctx context.Context, name string, cents int64) error {
	_, err := q.db.Exec(ctx, "UPDATE account SET cents = cents + $2 WHERE name = $1", name, cents)
	return err
}

func (q *Queries) Balance(ctx context.Context, name string) (cents int64, err error) {
	err = q.db.QueryRow(ctx, "SELECT cents FROM account WHERE name = $1", name).Scan(&cents)
	return cents, err
}

type Store struct {
	*Queries
	pool *pgxpool.Pool
}

func NewStore(pool *pgxpool.Pool) *Store { return &Store{New(pool), pool} }

func (s *Store) execTx(ctx context.Context, work func(*Queries) error) error {
	return pgx.BeginFunc(ctx, s.pool, func(tx pgx.Tx) error { return work(New(tx)) })
}

func (s *Store) Transfer(ctx context.Context, from, to string, cents int64) error {
	return s.execTx(ctx, func(q *Queries) error {
		if err := q.Add(ctx, to, cents); err != nil {
			return err
		}
		return q.Add(ctx, from, -cents)
	})
}
