// Loads optional packages. Bundlers accept a missing package only if it is imported directly in a `try`.

import { SetupError } from "./errors.js";

/** In a bundle with code splitting, a CommonJS package has its exports only under `default`. */
export function exportsOf<Module extends object>(module: Module, name: keyof Module): Module {
  return name in module ? module : (module as { default: Module }).default;
}

export function explain(cause: unknown, advice: string): unknown {
  return (cause as NodeJS.ErrnoException).code?.endsWith("MODULE_NOT_FOUND") ? new SetupError(advice, { cause }) : cause;
}

export async function loadSqs() {
  try {
    return exportsOf(await import("@aws-sdk/client-sqs"), "SendMessageCommand");
  } catch (error) {
    throw explain(error, "install @aws-sdk/client-sqs");
  }
}

export async function loadS3() {
  try {
    return exportsOf(await import("@aws-sdk/client-s3"), "GetObjectCommand");
  } catch (error) {
    throw explain(error, "install @aws-sdk/client-s3 to read bodies from S3");
  }
}
