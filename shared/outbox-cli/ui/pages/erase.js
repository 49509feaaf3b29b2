// Removes the payloads and headers of one group or correlation id, and reports what may still hold a copy.

import { send, session, useKnownDestinations, useLive, useOnce } from "../api.js";
import { Dialog, dryRun, openDialog, reasonField, UNANSWERED } from "../dialog.js";
import { html } from "../libraries.js";
import { DestinationField, empty, field, submitted } from "../parts.js";
import { count, counted, link, visible } from "../words.js";

/** @param {PageProps} props */
export function ErasePage({ query }) {
  const known = useKnownDestinations();
  if (session().read_only) return empty("This console may only read. Earlier erasures are in the audit.");
  /** @param {Event} event */
  function preview(event) {
    const { by, key, destination, skip_s3 } = submitted(event);
    openDialog(html`<${Erase} request=${{ [by]: key, destination, skip_s3: Boolean(skip_s3) }} />`);
  }
  return html`
    <form class="box" onSubmit=${preview}>
      <h2>Erase a customer's data</h2>
      <p>
        This removes the payloads and headers of dispatched and dead messages, and their copies in S3. Waiting messages are reported and left as
        they are. Consumers and backups keep their own copies.
      </p>
      <div class="fields">
        <label>Find by<select name="by">
          <option value="message_group">Group</option>
          <option value="correlation_id" selected=${Boolean(query.correlation_id)}>Correlation id</option>
        </select></label>
        ${field("Exact value", "key", { required: true, defaultValue: query.correlation_id ?? query.group })}
        <${DestinationField} label="Only this destination" name="destination" known=${known} placeholder="all" />
      </div>
      <label class="check"><input type="checkbox" name="skip_s3" />Only name the places in S3, and leave them as they are</label>
      <button class="primary">Dry run</button>
    </form>`;
}

/** @param {{request: {message_group?: string, correlation_id?: string, destination?: string, skip_s3: boolean}}} props */
function Erase({ request }) {
  const live = useOnce("erase", { ...request, dry_run: true });
  const { message_group, correlation_id, destination } = request;
  const what = message_group ? `group ${visible(message_group)}` : `correlation id ${visible(correlation_id ?? "")}`;

  /** @type {DialogProps["onConfirm"]} */
  async function erase({ reason }, { isOpen, begin }) {
    const { entries } = await send("audit", {});
    if (!isOpen()) return { text: "Cancelled. Nothing changed." };
    begin(html`<${Progress} afterId=${entries[0]?.id ?? 0} reason=${reason} total=${live.data?.erased} />`);
    const erased = await send("erase", { ...request, reason, counted: live.data?.counted }, UNANSWERED);
    const isComplete = !erased.waiting && !erased.left.length && !unsearched(erased).length && !erased.in_s3?.n_left;
    return {
      text: `Erased ${counted(erased.erased)}.${isComplete ? "" : " The erasure is not complete."}`,
      details: findings(erased, false),
      tone: isComplete ? "good" : "warn",
    };
  }

  /** @param {Erased} erased */
  const previewed = (erased) => html`<p>Dry run: this erases <b>${counted(erased.erased)}</b>.</p>${findings(erased, true)}`;
  // An erasure that finds nothing is allowed, because its audit row shows that it was done.
  return html`
    <${Dialog} title="Erase ${what}${destination ? ` at ${visible(destination)}` : ""}" verb="Erase" isDestructive isReady=${Boolean(live.data)} onConfirm=${erase}
      effect="This can't be undone. Erased messages can't be replayed or redriven.">
      ${dryRun(live, previewed)}
      ${reasonField({ placeholder: "A ticket number, not personal data" })}
    <//>`;
}

/** Each batch is added to the erasure's entry in the audit. @param {{afterId: number, reason: string, total: number}} props */
function Progress({ afterId, reason, total }) {
  const entries = useLive("audit", {}, 1).data?.entries;
  const n = entries?.find((it) => it.id > afterId && it.action === "erase" && it.reason === reason)?.n_messages ?? 0;
  return html`${count(n)} of ${count(total)} erased. <progress aria-label="Progress" ...${n < total && { value: n, max: total }} />`;
}

/** @param {Erased} erased */
const unsearched = ({ in_s3, archives, bodies }) => (in_s3 ? [] : [...archives, ...bodies]);

/** @param {Erased} erased @param {boolean} isDryRun */
function findings(erased, isDryRun) {
  const { erased_before, elsewhere, waiting, waiting_ids, left, notes, in_s3 } = erased;
  const removed = isDryRun ? "It removes" : "Removed";
  const ids = waiting_ids.map((id) => html` <a href=${link("message", { id })}>#${id}</a>`);
  const lines = [
    erased_before > 0 && `Erased earlier: ${counted(erased_before)}.`,
    elsewhere > 0 && `Not erased, in other destinations: ${counted(elsewhere)}.`,
    waiting > 0 &&
      html`<b>Still waiting, and not erased: ${counted(waiting)}.</b> Discard them, or erase again once they are sent:${ids}${waiting > ids.length && " …"}`,
    in_s3 && `${removed} ${counted(in_s3.archived_messages, "archived message")} and ${counted(in_s3.bodies, "large payload")} from S3.`,
    ...[...left, ...(in_s3?.left ?? [])].map((place) => html`<b>May still hold a copy:</b> ${place}`),
    ...unsearched(erased).map((place) => html`<b>Not searched:</b> ${place}`),
    ...notes.map((note) => `Note: ${note}`),
  ].filter(Boolean);
  return lines.length > 0 && html`<ul class="findings">${lines.map((line) => html`<li>${line}</li>`)}</ul>`;
}
