// The ways in which applications dress their Prisma client.

import type { PrismaClient } from "../generated/client.js";

export const prismaClients = {
  plain: (prisma) => prisma,
  lazy: (prisma) =>
    new Proxy({} as PrismaClient, { get: (_, name) => Reflect.get(prisma, name)?.bind?.(prisma) ?? Reflect.get(prisma, name) }),
  wrapped: (prisma) => prisma.$extends({ client: { $transaction: prisma.$transaction.bind(prisma) } }) as never,
  hidden: (prisma) => ({ $transaction: prisma.$transaction.bind(prisma) }) as never,
  extended: (prisma) => prisma.$extends({ query: { note: { $allOperations: async ({ args, query }) => query(args) } } }) as never,
} satisfies Record<string, (plain: PrismaClient) => PrismaClient>;
