import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { listen, withPort } from "./network.js";

/** Starts PgBouncer in transaction mode, for the login in this URL. */
export async function startPgBouncer(databaseUrl: string) {
  const { hostname, port: serverPort, username, password } = new URL(databaseUrl);
  const probe = createServer();
  const port = await listen(probe);
  await once(probe.close(), "close");

  const folder = mkdtempSync(join(tmpdir(), "outbox-pgbouncer-"));
  chmodSync(folder, 0o755); // It holds only the password of a scratch login.
  writeFileSync(join(folder, "users"), `"${username}" "${password}"\n`);
  const settings = [
    "[databases]",
    `* = host=${hostname} port=${serverPort || 5432}`,
    "[pgbouncer]",
    "listen_addr = 127.0.0.1",
    `listen_port = ${port}`,
    "unix_socket_dir =",
    "auth_type = scram-sha-256",
    `auth_file = ${join(folder, "users")}`,
    "pool_mode = transaction",
    // Nothing of a session survives its transaction, so a call that depends on one fails every time.
    "server_reset_query_always = 1",
    // PgBouncer refuses to run as root.
    process.getuid?.() === 0 ? "user = nobody" : "",
  ];
  writeFileSync(join(folder, "pgbouncer.ini"), settings.join("\n"));

  const child = spawn(process.env.PGBOUNCER ?? "pgbouncer", [join(folder, "pgbouncer.ini")], { stdio: ["ignore", "ignore", "pipe"] });
  await new Promise((resolve, reject) => {
    let log = "";
    child.stderr.on("data", (chunk) => {
      log += chunk;
      if (log.includes("process up")) resolve(undefined);
    });
    child.on("error", reject).on("exit", () => reject(new Error(`PgBouncer has ended:\n${log}`)));
  });
  return {
    url: withPort(databaseUrl, port),
    stop(): void {
      child.kill("SIGKILL");
      rmSync(folder, { recursive: true });
    },
  };
}
