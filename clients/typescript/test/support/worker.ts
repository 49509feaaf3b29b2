// The worker for the scenarios in clients/workers.

import { setTimeout as sleep } from "node:timers/promises";
import { Inbox } from "outbox-relay-client";
import { createOutbox } from "outbox-relay-client/pg";
import pg from "pg";
import { variable } from "./environment.js";

type Order = { name: string; seconds: number; does: "fail" | "kill" | null };

const inbox = new Inbox(createOutbox(new pg.Pool({ connectionString: variable("DATABASE_URL"), max: 4 })), "billing");
const options = { timeoutMs: Number(variable("TIMEOUT")) * 1000, onDead: variable("ON_DEAD") as "hold" | "continue" };

await inbox.typed<{ "order.placed.v1": Order }>().work(
  variable("QUEUE_URL"),
  {
    async "order.placed.v1"(tx, message) {
      const { name, seconds, does } = message.json();
      await tx.query("INSERT INTO effect (name, process) VALUES ($1, $2)", [name, process.pid]);
      await sleep(seconds * 1000);
      if (does === "fail") throw new Error("declined");
      if (does === "kill") process.kill(process.pid, "SIGKILL");
    },
  },
  options,
);
process.exit();
