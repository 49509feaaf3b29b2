CREATE TABLE receipt (content bytea);
