// Your own tables go here. Leave the outbox's tables out, or Drizzle would generate migrations for them.
import { pgTable, uuid } from "drizzle-orm/pg-core";

export const order = pgTable("shop_order", { id: uuid().primaryKey() });
