// The messages that are failing in this database's consumers.

import { advice } from "../advice.js";
import { FailingTable } from "../failures.js";
import { html } from "../libraries.js";
import { empty, field, go, loaded, submitted } from "../parts.js";
import { sentence } from "../words.js";

const WHAT_TO_DO = "fix the handler, and the next delivery succeeds. Or give the message up (docs/operations.md#a-consumer-keeps-failing)";

/** @param {PageProps} props */
export function Consumers({ status }) {
  /** @param {Event} event */
  function open(event) {
    const { id, sent_by } = submitted(event);
    go("message", { id: id.trim(), sent_by });
  }
  return html`
    ${loaded(status, ({ failing = [], notes }) => {
      if (!failing.length) return empty("No consumer of this database has a failing message. Other databases' consumers are not shown.");
      const cut = notes.find((note) => note.code === "more_failures");
      return html`
        <p>${advice(WHAT_TO_DO)}</p>
        ${cut && html`<p class="box warn">${sentence(cut.text)}</p>`}
        <${FailingTable} groups=${failing} />`;
    })}
    <h2>Look up a message</h2>
    <form class="box" onSubmit=${open}>
      <div class="fields">
        ${field("Message id", "id", { required: true, placeholder: "a UUID" })}
        ${field("Sent by", "sent_by", { placeholder: "a source, if there are many" })}
      </div>
      <button class="primary">Show its consumers</button>
    </form>`;
}
