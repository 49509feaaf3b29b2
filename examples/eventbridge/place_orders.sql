-- Two orders for the destination "orders". The rule in template.yaml sends only the large one to review.
BEGIN;

SELECT outbox.enqueue('orders', 'order.placed.v1', '{"order": 1, "total": 20}', headers => '{"tenant": "acme"}');
SELECT outbox.enqueue('orders', 'order.placed.v1', '{"order": 2, "total": 5000}', headers => '{"tenant": "acme"}');

COMMIT;
