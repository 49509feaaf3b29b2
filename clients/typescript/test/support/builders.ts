// Each library's own way to add a note, and to list or delete all other notes.

import { ne } from "drizzle-orm";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import { pgTable, text as textColumn } from "drizzle-orm/pg-core";
import type { Knex } from "knex";
import type { Kysely } from "kysely";
import type { ClientBase } from "pg";
import type { Sql } from "postgres";
import type { EntityManager } from "typeorm";
import type { Prisma } from "../generated/client.js";
import { familyOf } from "./libraries.js";
import type { Prisma8Transaction } from "./prisma8.js";

export type Builders<Tx = never> = Record<"add" | "list" | "clear", (tx: Tx, text: string) => PromiseLike<unknown>>;

const note = pgTable("note", { text: textColumn("text") });

/** A DELETE returns its rows in no fixed order. A vacuum can change the order between two runs. */
const sortedTexts = (notes: { text: string }[]) => notes.map(({ text }) => text).sort();

const BUILDERS = {
  pg: {
    add: (tx, text) => tx.query({ name: "add", text: "INSERT INTO note VALUES ($1)", values: [text] }),
    list: (tx, text) => tx.query({ text: "SELECT text FROM note WHERE text <> $1 ORDER BY 1", values: [text], rowMode: "array" }),
    clear: (tx, text) => new Promise((resolve) => tx.query("DELETE FROM note WHERE text <> $1", [text], (_, result) => resolve(result))),
  } satisfies Builders<ClientBase>,
  postgres: {
    add: (tx, text) => tx`INSERT INTO note ${tx({ text })}`,
    list: (tx, text) => tx`SELECT text FROM note ${tx`WHERE text <> ${text}`} ORDER BY 1`.values(),
    clear: (tx, text) => tx.unsafe("DELETE FROM note WHERE text <> $1", [text]).execute(),
  } satisfies Builders<Sql>,
  Prisma: {
    add: (tx, text) => tx.note.create({ data: { text } }),
    list: (tx, not) => tx.note.findMany({ where: { text: { not } }, orderBy: { text: "asc" } }),
    clear: (tx, not) => tx.note.deleteMany({ where: { text: { not } } }),
  } satisfies Builders<Prisma.TransactionClient>,
  "Prisma 8": {
    add: (tx, text) => tx.orm.public.Note.create({ text }),
    list: (tx, text) => tx.orm.public.Note.where((note) => note.text.neq(text)).orderBy((note) => note.text.asc()).all(),
    clear: (tx, text) => tx.orm.public.Note.where((note) => note.text.neq(text)).deleteAll().then(sortedTexts),
  } satisfies Builders<Prisma8Transaction>,
  Drizzle: {
    add: (tx, text) => tx.insert(note).values({ text }).returning(),
    list: (tx, text) => tx.select().from(note).where(ne(note.text, text)).orderBy(note.text),
    clear: (tx, text) => tx.delete(note).where(ne(note.text, text)).execute(),
  } satisfies Builders<NodePgDatabase>,
  Kysely: {
    add: (tx, text) => tx.insertInto("note").values({ text }).returningAll().executeTakeFirst(),
    list: (tx, text) => tx.selectFrom("note").selectAll().where("text", "<>", text).orderBy("text").execute(),
    clear: (tx, text) => tx.deleteFrom("note").where("text", "<>", text).execute(),
  } satisfies Builders<Kysely<{ note: { text: string } }>>,
  knex: {
    add: (tx, text) => tx("note").insert({ text }, "text"),
    list: (tx, text) => tx.select("text").from("note").whereNot({ text }).orderBy("text"),
    clear: (tx, text) => tx.from("note").whereNot({ text }).delete(),
  } satisfies Builders<Knex.Transaction>,
  TypeORM: {
    add: (tx, text) => tx.insert("note", { text }),
    list: (tx, text) => tx.createQueryBuilder().from("note", "n").where("text <> :text", { text }).orderBy("text").getRawMany(),
    clear: (tx, text) => tx.createQueryBuilder().delete().from("note").where("text <> :text", { text }).execute(),
  } satisfies Builders<EntityManager>,
};

export const buildersOf = (name: string): Builders => BUILDERS[familyOf(name) as keyof typeof BUILDERS];
