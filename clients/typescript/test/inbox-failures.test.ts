// What an inbox writes into the table of failures, and into the log.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { BatchFailedError, Inbox, ignore, readMessage } from "outbox-relay-client";
import { clear, type SqsRecord, sqsRecord, withRollback } from "outbox-relay-client/testing";
import { contextWith, createConsumerDatabase, REPORTING, recordOf } from "./support/consumer.js";
import { libraries } from "./support/libraries.js";

const database = await createConsumerDatabase();
after(() => database.drop());

const pg = libraries.pg ?? assert.fail();
const nothing = async () => {};
const fail = () => Promise.reject(new RangeError("s3cret"));
const idOf = (record: SqsRecord) => record.messageAttributes.message_id?.stringValue;
const delivered = (record: SqsRecord, count: number) => ({ ...record, attributes: { ...record.attributes, ApproximateReceiveCount: `${count}` } });
const stored = () => database.column("SELECT f::text AS text FROM outbox.inbox_failure AS f");

async function failing(columns = "error_type, n_deliveries") {
  return (await database.owner.query({ text: `SELECT ${columns} FROM outbox.failing ORDER BY first_failed_at`, rowMode: "array" })).rows;
}

function withAttributes(record: SqsRecord, values: Record<string, string>): SqsRecord {
  const attribute = (stringValue: string) => ({ stringValue, stringListValues: [], binaryListValues: [], dataType: "String" });
  const added = Object.fromEntries(Object.entries(values).map(([name, value]) => [name, attribute(value)]));
  return { ...record, messageAttributes: { ...record.messageAttributes, ...added } };
}

for (const [name, connect] of Object.entries(libraries)) {
  test(`${name}: a failure is listed until its message is handled`, async (t) => {
    const { inbox, sql, log } = await database.consumer(t, connect, { marginMs: 30_000 });
    const record = recordOf();
    await assert.rejects(inbox.handle(record, (tx) => sql(tx)`SELECT 1 / 0`));
    assert.deepEqual(await failing(), [["22012", 1]]);
    await inbox.consume({ Records: [delivered(record, 2)] }, contextWith(31_000), () => new Promise(() => {}), REPORTING);
    assert.deepEqual(await failing(), [["out_of_time", 2]]);
    await assert.rejects(inbox.consumeEvents({ Records: [delivered(record, 3)] }, undefined, fail), BatchFailedError);
    assert.deepEqual(await failing("consumer, message_id, message_type, error_type"), [["billing", idOf(record), "t", "RangeError"]]);
    assert.deepEqual([await inbox.handle(delivered(record, 4), nothing), await failing()], ["handled", []]);
    assert.doesNotMatch(JSON.stringify(log), /could not record/);
  });

  test(`${name}: an unreadable message is acknowledged once it is given up`, async (t) => {
    const { inbox, outbox, log } = await database.consumer(t, connect);
    const badBody = withAttributes(recordOf("?"), { content_transfer_encoding: "base64" });
    const lostBody = withAttributes(recordOf(["pointer", { s3BucketName: "b", s3Key: "k" }]), { ExtendedPayloadSize: "1" });
    const [foreign, badId] = [{ ...recordOf(), messageAttributes: {} }, withAttributes(recordOf(), { message_id: "7" })];
    const Records = [badBody, lostBody, foreign, badId];
    await assert.rejects(inbox.consume({ Records }, undefined, nothing), /4 failed/);
    assert.deepEqual(await failing("message_id, message_type, error_type"), [
      [idOf(badBody), "t", "body"],
      [idOf(lostBody), "t", "body_in_s3"],
      [foreign.messageId, null, "no_message_id"],
      [badId.messageId, "t", "message_id_not_uuid"],
    ]);
    await database.owner.query("SELECT outbox.receive(consumer, inbox_id) FROM outbox.failing");
    await assert.rejects(new Inbox(outbox, "mailer").consume({ Records }, undefined, nothing), /4 failed/);
    log.length = 0;
    for (const count of [2, 3]) await inbox.consume({ Records: Records.map((it) => delivered(it, count)) }, undefined, fail);
    assert.deepEqual(log.map((line) => line.copies), [4, 4]);
  });
}

test("from the third delivery on, a message is listed before its handler can crash, and keeps an earlier error", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const [record, seen] = [recordOf(), [] as unknown[]];
  const look = async () => seen.push(await failing());
  await inbox.handle(delivered(recordOf(), 2), look);
  await assert.rejects(inbox.handle(delivered(record, 3), () => look().then(fail)));
  await inbox.handle(delivered(record, 4), look);
  assert.deepEqual([...seen, await failing()], [[], [[null, 3]], [["RangeError", 4]], []]);
});

test("a follower and a copy that waits are no failures", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const inGroup = () => delivered(sqsRecord({ messageType: "t", payload: {}, messageGroup: "g" }, { fifo: true }), 7);
  const [head, copy] = [inGroup(), recordOf()];
  await assert.rejects(inbox.consume({ Records: [head, inGroup()] }, undefined, fail), /1 failed, 1 not tried/);
  const other = await database.owner.connect();
  t.after(() => other.release(true));
  await other.query(`BEGIN; SELECT outbox.receive('billing', '${idOf(copy)}')`);
  await assert.rejects(inbox.handle(copy, nothing, { timeoutMs: 1000 }));
  await other.query("ROLLBACK");
  assert.deepEqual(await failing("message_id"), [[idOf(head)]]);
});

test("ignoring a message ends its record only at a known redelivery", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const record = recordOf();
  const event = { id: randomUUID(), "detail-type": "t", detail: { _outbox: { message_id: randomUUID(), message_type: "t" } } };
  for (const first of [record, event]) await assert.rejects(inbox.handle(first, { other: ignore }));
  assert.deepEqual(await failing(), [["no_handler", 1], ["no_handler", null]]);
  for (const first of [record, event]) assert.equal(await inbox.handle(first, { t: ignore }), "ignored");
  assert.equal((await failing()).length, 2); // Neither has called the database.
  for (const again of [delivered(record, 2), delivered(recordOf(), 9)]) assert.equal(await inbox.handle(again, { t: ignore }), "ignored");
  assert.deepEqual([await failing(), (await stored()).length], [[["no_handler", null]], 1]);
});

test("a record under the id from SQS ends once the message_id arrives", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const [fixed, other] = [recordOf(), recordOf()];
  for (const record of [fixed, other]) await assert.rejects(inbox.handle({ ...record, messageAttributes: {} }, nothing));
  assert.equal((await failing()).length, 2);
  assert.equal(await inbox.handle(delivered(fixed, 3), nothing), "handled");
  assert.deepEqual(await failing("message_id"), [[other.messageId]]);
  await assert.rejects(inbox.handle({ ...recordOf(), messageId: "no UUID" }, fail));
  assert.deepEqual(await failing("error_type"), [["no_message_id"], ["RangeError"]]);
});

test("each source has its own record, whatever its text", async (t) => {
  const { inbox } = await database.consumer(t, pg);
  const record = recordOf();
  const [acme, odd] = [withAttributes(record, { outbox_source: "acme" }), withAttributes(record, { outbox_source: "\0", message_type: "a\0'\ud800" })];
  await inbox.consume({ Records: [acme, odd] }, undefined, fail, REPORTING);
  await inbox.handle(acme, nothing);
  assert.deepEqual(await failing("source, message_type, message_id, inbox_id"), [["?", "a?'?", idOf(record), (await readMessage(odd)).inboxId]]);
});

test("the log line names the message, but not its payload", async (t) => {
  const { inbox, log } = await database.consumer(t, pg);
  const record = delivered(sqsRecord({ messageType: "t", payload: "s3cret", messageGroup: "s3cret" }, { fifo: true }), 2);
  await assert.rejects(inbox.handle(record, fail));
  assert.partialDeepStrictEqual(log, [
    {
      message: "message failed",
      consumer: "billing",
      "messaging.message.id": record.messageId,
      "outbox.message.id": idOf(record),
      message_type: "t",
      "error.type": "RangeError",
      receive_count: "2",
    },
  ]);
  assert.doesNotMatch(JSON.stringify([log, await stored()]), /s3cret/);
});

test("a schema without the function changes no outcome", async (t) => {
  const { inbox, log } = await database.consumer(t, pg);
  await database.owner.query("ALTER FUNCTION outbox.note_failure RENAME TO missing");
  t.after(() => database.owner.query("ALTER FUNCTION outbox.missing RENAME TO note_failure"));
  await assert.rejects(inbox.handle(delivered(recordOf(), 3), fail), RangeError);
  assert.equal(await inbox.handle(delivered(recordOf(), 3), nothing), "handled");
  assert.equal(log.filter(({ message }) => message === "could not record a failure").length, 3);
});

test("withRollback undoes a record, and clear deletes one", async (t) => {
  const { inbox, outbox, log } = await database.consumer(t, pg, { url: database.ownerUrl });
  await withRollback(outbox, () => assert.rejects(inbox.handle(recordOf(), fail), RangeError));
  assert.deepEqual([await stored(), log.length], [[], 1]);
  await assert.rejects(inbox.handle(recordOf(), fail));
  assert.equal((await stored()).length, 1);
  await clear(outbox);
  assert.deepEqual(await stored(), []);
});
