CREATE TABLE shop_order (id serial PRIMARY KEY, customer text NOT NULL, total integer NOT NULL, is_paid boolean NOT NULL DEFAULT false);
CREATE TABLE invoice (order_id integer NOT NULL, amount integer);
