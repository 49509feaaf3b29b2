// Deletes expired inbox rows in small steps, between messages.

import { STATEMENTS } from "../generated/statements.js";
import type { Library } from "../transaction/traits.js";
import { runAlone } from "./alone.js";
import { type TimeLeft, within } from "./time-limit.js";

/** A step examines about 3,500 rows. */
const MESSAGES_PER_STEP = 100;

export class Cleaner<Tx> {
  /** The first message makes a step due, because a process may handle only one. */
  #messagesUntilStep = 1;

  constructor(
    private readonly library: Library<Tx>,
    private readonly schema: string,
  ) {}

  /** Counts newly handled messages, and runs the steps that are due. Without time for them, they stay due. */
  async after(handled: number, timeLeft: TimeLeft): Promise<void> {
    this.#messagesUntilStep -= handled;
    while (this.#messagesUntilStep <= 0 && timeLeft() > 0) {
      this.#messagesUntilStep += MESSAGES_PER_STEP;
      await within(timeLeft(), runAlone(this.library, this.schema, STATEMENTS.purge_inbox));
    }
  }
}
