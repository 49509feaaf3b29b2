import { execFileSync } from 'node:child_process';
import { PACKAGE } from './sam';

/** The last release's commit. The check scripts pass it from tests/released/releases.sh. */
export function lastRelease(): string {
  const commit = process.env.LAST_RELEASE;
  if (!commit) throw new Error('LAST_RELEASE is not set: run make check-infra ONLY=cdk or make check-infra ONLY=terraform');
  return commit;
}

/** Runs git at the root of the checkout. */
export function git(...args: string[]): Buffer {
  return execFileSync('git', args, { cwd: `${PACKAGE}/../..`, maxBuffer: 1 << 26 });
}
