// For loading optional packages. Bundlers accept a missing package only if it is imported directly in a `try`.

import { SetupError } from "./errors.js";

/** In a bundle with code splitting, a CommonJS package has its exports only under `default`. */
export function exportsOf<Module extends object>(module: Module, name: keyof Module): Module {
  return name in module ? module : (module as { default: Module }).default;
}

export function explain(cause: unknown, advice: string): unknown {
  return (cause as NodeJS.ErrnoException).code?.endsWith("MODULE_NOT_FOUND") ? new SetupError(advice, { cause }) : cause;
}
