-- +goose Up
CREATE TABLE shop_order (id uuid PRIMARY KEY, customer text NOT NULL, cents bigint NOT NULL);
CREATE TABLE invoice (order_id uuid NOT NULL, customer text NOT NULL, cents bigint NOT NULL);
CREATE TABLE receipt (content bytea NOT NULL);
