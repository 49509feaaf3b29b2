// Messages that fail in a consumer: seeing them, and giving them up.

import assert from "node:assert/strict";
import { test } from "node:test";
import { outbox, visit } from "./stage.js";

const id = (n) => `00000000-0000-4000-8000-00000000000${n}`;

const fail = (consumer, n, type, error) =>
  `SELECT outbox.note_failure('${consumer}', '${id(n)}', '${id(n)}', NULL, '${type}', '${error}', 1, false);`;

/** A consumer's database, in which three messages have been failing for an hour. */
function failing(t) {
  const billing = outbox(t);
  const failures = [1, 2].map((n) => fail("billing", n, "order.placed.v1", "KeyError")).join("") + fail("mailer", 1, "<b>t</b>", "Timeout");
  billing.sql(`${failures}${failures} SELECT outbox.receive('ledger', '${id(1)}');
    UPDATE outbox.inbox_failure SET first_failed_at = now() - interval '1 hour'`);
  return billing;
}

for (const width of [1280, 390]) {
  test(`an operator finds failing messages and gives up those that were counted, at ${width} px`, async (t) => {
    const billing = failing(t);
    const ada = await visit(t, await billing.operatorUi().link(), width);
    await ada.sees("2 problems");
    assert.doesNotMatch(await ada.page.getByRole("main").innerText(), /relay|Destinations/i);
    await ada.inspects("consumers-overview");

    await ada.page.getByRole("link", { name: "See the messages" }).first().click();
    await ada.sees("Look up a message");
    await ada.sees("<b>t</b>");
    await ada.inspects("consumers");
    await ada.presses("Give up order.placed.v1 with KeyError for billing");
    await ada.sees("this gives up 2 messages");
    await ada.inspects("give-up");
    billing.sql(`${fail("billing", 3, "order.placed.v1", "KeyError")} SELECT outbox.receive('billing', '${id(2)}')`);
    await ada.confirms("Give up", "test orders");
    await ada.sees("Gave up 1 message for billing. Skipped 1 message");
    assert.equal(billing.sql("SELECT consumer, message_id FROM outbox.failing ORDER BY 1"), `billing|${id(3)}\nmailer|${id(1)}`);

    await ada.types("Message id", id(1));
    await ada.presses("Show its consumers");
    await ada.sees(/billing given up at .* by ada.*: test orders/);
    await ada.sees(/ledger handled at/);
    await ada.inspects("message-consumers");
    await ada.presses(`Give up message ${id(1)} for mailer`);
    await ada.sees("this gives up 1 message");
    await ada.confirms("Give up", "no address");
    await ada.sees(/mailer given up at/);

    await ada.follows("Overview");
    await ada.sees("All is well");
    await ada.follows("Audit");
    await ada.sees("no address");
    await ada.sees("give-up");
  });
}

test("a read-only console shows the failures through the admin function, and offers no give-up", async (t) => {
  const ui = await failing(t).adminFunction();
  const reader = await visit(t, await ui("shop-admin:read-only").link());
  const nButtons = () => reader.page.getByRole("button", { name: /^Give up/ }).count();
  await reader.follows("Consumers");
  await reader.sees("KeyError");
  assert.equal(await nButtons(), 0);
  await reader.inspects("consumers-read-only");

  await reader.page
    .getByRole("link", { name: id(1) })
    .first()
    .click();
  await reader.sees(/billing failing since .*2 failures \(KeyError\)/);
  assert.equal(await nButtons(), 0);
});
