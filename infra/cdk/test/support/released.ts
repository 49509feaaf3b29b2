import { execFileSync } from 'node:child_process';
import { PACKAGE } from './sam';

/** The released commits, oldest first. The check scripts pass those of tests/released/releases.sh. */
export function releases(): string[] {
  const commits = process.env.RELEASES;
  if (!commits) throw new Error('RELEASES is not set: run make check-infra ONLY=cdk or make check-infra ONLY=terraform');
  return commits.split(' ');
}

/** Runs git at the root of the checkout. */
export function git(...args: string[]): Buffer {
  return execFileSync('git', args, { cwd: `${PACKAGE}/../..`, maxBuffer: 1 << 26 });
}
