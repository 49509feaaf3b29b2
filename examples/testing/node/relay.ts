// Runs a real relay in your tests. Copy this file, and put `outbox` on the PATH.

import { execFile } from 'node:child_process';

export class Relay {
  readonly #env: NodeJS.ProcessEnv;

  /** Use a test database: its pending messages are sent to the emulator and marked as dispatched. */
  constructor(databaseUrl: string, endpointUrl: string, destinations: Record<string, string | object>) {
    if (!endpointUrl) throw new Error("endpointUrl must be an emulator's URL");
    // Only PATH is inherited, so the relay never sees your AWS credentials.
    this.#env = {
      PATH: process.env.PATH,
      OUTBOX_DATABASE_URL: databaseUrl,
      OUTBOX_DESTINATIONS: JSON.stringify(destinations),
      AWS_ENDPOINT_URL: endpointUrl,
      AWS_REGION: 'us-east-1',
      AWS_ACCESS_KEY_ID: 'test',
      AWS_SECRET_ACCESS_KEY: 'test',
      AWS_EC2_METADATA_DISABLED: 'true',
    };
  }

  /** Creates or upgrades the outbox schema. */
  async migrate(): Promise<void> {
    await this.#run('migrate');
  }

  /** Sends every committed message that is due. Rejects if one dies or can't be sent. */
  async drain(): Promise<void> {
    const report = await this.#run('relay', '--until-drained', '--output', 'ndjson');
    if (JSON.parse(report).dead > 0) throw new Error(`dead messages:\n${await this.#run('list', '--status', 'dead')}`);
  }

  #run(...args: string[]): Promise<string> {
    return new Promise((resolve, reject) => {
      execFile('outbox', args, { env: this.#env }, (error, stdout) => {
        if (error?.code === 'ENOENT') reject(new Error('outbox is not on the PATH'));
        else if (error) reject(new Error(error.message + stdout));
        else resolve(stdout);
      });
    });
  }
}
