import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

export function variable(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set: run the tests with clients/typescript/check`);
  return value;
}

/** The absolute path of a file in the repository. This file runs from clients/typescript/test/dist/support. */
export function inCheckout(path: string): string {
  return fileURLToPath(new URL(`../../../../../${path}`, import.meta.url));
}

/** Runs a program, and returns its output. */
export async function run(program: string, args: string[], { cwd = ".", env = {} as Record<string, string> } = {}): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { cwd, env: { ...process.env, ...env }, timeout: 240_000 })).stdout;
  } catch (error) {
    const { message, stdout } = error as Error & { stdout: string };
    throw new Error(message + stdout);
  }
}
