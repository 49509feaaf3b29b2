// Runs the program `outbox`. It inherits only PATH, so it never sees your AWS credentials.

import { execFile } from "node:child_process";
import { devNull } from "node:os";
import { OutboxError } from "../errors.js";
import { schemaName } from "../schema-name.js";

const AWS_HOST = /(^|\.)(amazonaws|amazonwebservices)\.|\.aws\.?$/;
const TIMEOUT_MS = 60_000;

export interface RelayOptions {
  /** A test database: its pending messages are sent to the emulator and marked as dispatched. */
  databaseUrl: string;
  /** The URL of an emulator, such as LocalStack. */
  endpointUrl: string;
  /** The object of `OUTBOX_DESTINATIONS`. */
  destinations: Record<string, string | object>;
  /** The default is `OUTBOX_SCHEMA`, or else `outbox`. */
  schema?: string | undefined;
  /** The default is `us-east-1`. */
  region?: string | undefined;
}

/** A real relay for tests. It needs the program `outbox` on the PATH. */
export class Relay {
  readonly #env: Record<string, string | undefined>;

  constructor({ databaseUrl, endpointUrl, destinations, schema, region = "us-east-1" }: RelayOptions) {
    if (!databaseUrl) throw new TypeError("databaseUrl must be a Postgres URL");
    if (!/^https?:\/\/./.test(endpointUrl) || AWS_HOST.test(new URL(endpointUrl).hostname)) {
      throw new TypeError("endpointUrl must be an emulator's URL, such as http://localhost:4566");
    }
    this.#env = {
      PATH: process.env.PATH,
      OUTBOX_DATABASE_URL: databaseUrl,
      OUTBOX_DESTINATIONS: JSON.stringify(destinations),
      OUTBOX_SCHEMA: schemaName(schema),
      AWS_ENDPOINT_URL: endpointUrl,
      AWS_REGION: region,
      AWS_ACCESS_KEY_ID: "test",
      AWS_SECRET_ACCESS_KEY: "test",
      AWS_CONFIG_FILE: devNull,
      AWS_SHARED_CREDENTIALS_FILE: devNull,
      AWS_EC2_METADATA_DISABLED: "true",
    };
  }

  /** Creates or upgrades the outbox's schema. */
  async migrate(): Promise<void> {
    await this.#run("migrate");
  }

  /** Sends every committed message that is due. Rejects if one dies or can't be sent. */
  async drain(): Promise<void> {
    const report = JSON.parse(await this.#run("relay", "--until-drained", "--output", "ndjson"));
    if (report.dead > 0) throw new OutboxError(`dead messages:\n${await this.#run("list", "--status", "dead")}`);
  }

  #run(...args: string[]): Promise<string> {
    return new Promise((resolve, reject) => {
      execFile("outbox", args, { env: this.#env, timeout: TIMEOUT_MS, maxBuffer: Number.POSITIVE_INFINITY }, (error, stdout) => {
        if (error?.code === "ENOENT") reject(new OutboxError("the program outbox is not on the PATH"));
        else if (error) reject(new OutboxError(error.message + stdout));
        else resolve(stdout);
      });
    });
  }
}
