// An incident from start to end, with a real relay and queue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, queue, visit } from "./stage.js";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";

for (const width of [1280, 390]) {
  test(`order 42 is found, and redriven with 9,999 others, at ${width} pixels`, async (t) => {
    const [shop, orders, events] = [outbox(t), await queue(t), await queue(t)];
    // The demo's mistake: max_bytes is too small. The empty payload has another error.
    shop.sql(`
      INSERT INTO outbox.message (destination, message_type, payload, message_group, correlation_id, traceparent)
      SELECT 'orders', 'order.placed.v1', format('{"order_id": %s}%1024s', n, ''), 'customer ' || n, 'order-' || n, '00-${TRACE}-00f067aa0ba902b7-01'
      FROM generate_series(1, 10000) AS n;
      SELECT outbox.enqueue('events', message_type, '{}', message_id => message_id) FROM outbox.message WHERE id = 42;
      INSERT INTO outbox.message (destination, message_type, payload) VALUES ('orders', 'order.noted.v1', '')`);
    await shop.relay({ orders: { target: orders.url, max_bytes: 1024 }, events: events.url }, "--until-drained").ended;

    const ada = await visit(t, await shop.ui().link(), width);
    await ada.sees("1 problem");
    await ada.sees(/Began at least \d+ (s|min) ago/);
    await ada.sees("Failed attempts 10,001");
    await ada.inspects("overview");

    await ada.follows("Search");
    await ada.page.getByLabel("What to search").selectOption("Correlation id");
    await ada.types("Correlation id", "order-42");
    await ada.page.keyboard.press("Enter");
    await ada.sees("1 message found");
    await ada.inspects("search");
    await ada.follows("order.placed.v1 #42");
    for (const text of ["over the limit of 1024", "raise max_bytes if the target takes more", "Given up", TRACE, "events dispatched"])
      await ada.sees(text);
    await ada.inspects("message");
    const order42 = ada.page.url();

    await ada.follows("All with this error");
    await ada.sees("10,000 messages, 1 cause");
    await ada.inspects("dead");
    const mended = shop.relay({ orders: orders.url });
    await ada.presses("Redrive all dead letters of orders with too_large");
    await ada.sees("Dry run: this matches 10,000 messages");
    await ada.types("Messages a second", "1000");
    await ada.inspects("redrive");
    assert.equal(await orders.size(), 0);
    await ada.confirms("Redrive", "orders may be large");
    await ada.sees("Redrove 10,000 messages");
    await ada.sees("No dead letter matches");
    const spread = shop.sql("SELECT extract(epoch FROM max(available_at) - min(available_at)) FROM outbox.message WHERE id <= 10000");
    assert.ok(Number(spread) >= 9, `due within ${spread} s`);

    await ada.follows("Overview");
    await ada.sees(/^0 due0 claimed0 retrying0 scheduled1 dead$/);
    await ada.sees(/^10,000 sent$/);
    assert.equal(await orders.size(), 10_000);
    await mended.stop();

    await ada.follows("Audit");
    await ada.sees(/ada (as|on) .*redrive.*orders may be large10,000/);
    assert.equal(await ada.page.getByText("Redrove").count(), 0);
    await ada.inspects("audit");
    await ada.page.goto(order42);
    await ada.sees("#42 to orders dispatched");
  });
}
