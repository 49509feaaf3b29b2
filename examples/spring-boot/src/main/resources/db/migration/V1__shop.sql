CREATE TABLE shop_order (id uuid PRIMARY KEY, customer text, cents integer CHECK (cents > 0), shipped boolean);
CREATE TABLE invoice (order_id uuid, customer text, cents integer);
