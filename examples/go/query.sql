-- name: CreateOrder :exec
INSERT INTO shop_order (id, customer, cents) VALUES ($1, $2, $3);

-- name: CreateInvoice :exec
INSERT INTO invoice (order_id, customer, cents) VALUES ($1, $2, $3);
