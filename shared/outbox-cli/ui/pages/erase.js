// Removes the payloads and headers of the selected messages, and reports what may still hold a copy.

import { send, session, useKnownDestinations, useLive, useOnce } from "../api.js";
import { Dialog, dryRun, openDialog, reasonField, UNANSWERED } from "../dialog.js";
import { html, useState } from "../libraries.js";
import { DestinationField, empty, field, selectionPairs, submitted } from "../parts.js";
import { count, counted, link, visible } from "../words.js";

/** What "Exact value" can be, by its name in the page's address. @type {Record<string, string>} */
const KEYS = { group: "Group", correlation_id: "Correlation id", ids: "Ids", message_id: "Message id" };

/** @param {PageProps} props */
export function ErasePage({ query }) {
  const known = useKnownDestinations();
  if (session().read_only) return empty("This console may only read. Earlier erasures are in the audit.");
  /** @param {Event} event */
  function preview(event) {
    const { by, key, ...others } = submitted(event);
    openDialog(html`<${Erase} query=${{ [by]: key, ...others }} />`);
  }
  const by = Object.keys(KEYS).find((name) => query[name]) ?? "group";
  const times = "2h, or 2026-11-30T18:00Z";
  return html`
    <form class="box" onSubmit=${preview} key=${JSON.stringify(query)}>
      <h2>Erase messages</h2>
      <p>
        This removes the payloads and headers of dispatched and dead messages, and their copies in S3. A message must match every field that you
        fill in. Waiting messages are reported and left as they are. Consumers and backups keep their own copies.
      </p>
      <div class="fields">
        <label>Find by<select name="by">
          ${Object.entries(KEYS).map(([name, label]) => html`<option value=${name} selected=${name === by}>${label}</option>`)}
        </select></label>
        ${field("Exact value", "key", { defaultValue: query[by] })}
        <${DestinationField} label="Only this destination" name="destination" known=${known} placeholder="all" defaultValue=${query.destination} />
        <${Repeated} label="Type" name="type" query=${query} />
        ${field("Enqueued since", "since", { placeholder: times, defaultValue: query.since })}
        ${field("Enqueued until", "until", { placeholder: times, defaultValue: query.until })}
      </div>
      <p>The outbox searches the places in S3 that it has recorded. Name one here to search it too, or to confirm that it is this database's.</p>
      <div class="fields">
        <${Repeated} label="Archive (--archive)" name="archive" query=${query} />
        <${Repeated} label="Large payloads (--bodies)" name="bodies" query=${query} />
      </div>
      <label class="check"><input type="checkbox" name="other_outboxes" defaultChecked=${Boolean(query.other_outboxes)} />Also erase other outboxes' matches there (--other-outboxes)</label>
      <label class="check"><input type="checkbox" name="skip_s3" />Only name the places in S3, and leave them as they are</label>
      <button class="primary">Dry run</button>
    </form>`;
}

/** The values of `type1`, `type2` and so on. @param {Query} query @param {string} name */
const valuesOf = (query, name) => Object.keys(query).flatMap((key) => (key.replace(/\d+$/, "") === name ? [query[key]] : []));

/** Shows one more field when the last one gets a value. @param {{label: string, name: string, query: Query}} props */
function Repeated({ label, name, query }) {
  const given = valuesOf(query, name);
  const [n, setN] = useState(given.length + 1);
  return Array.from({ length: n }, (_, at) =>
    field(at ? `${label} ${at + 1}` : label, `${name}${at + 1}`, { defaultValue: given[at], onInput: () => setN(Math.max(n, at + 2)) }),
  );
}

/** What is no whole number stays text, so that the command refuses it. @param {string} text */
const idsIn = (text) => (text.match(/[^\s,#]+/g) ?? []).map((id) => (/^\d{1,15}$/.test(id) ? Number(id) : id));

/** @param {{query: Query}} props */
function Erase({ query }) {
  const { group, correlation_id, ids, message_id, destination, since, until } = query;
  const types = valuesOf(query, "type");
  const filters = {
    message_group: group,
    correlation_id,
    message_id: message_id?.trim(),
    destination,
    message_type: types.length > 0 ? types : undefined,
  };
  const selection = { ...filters, ids: ids === undefined ? undefined : idsIn(ids) };
  const places = { archives: valuesOf(query, "archive"), bodies: valuesOf(query, "bodies"), other_outboxes: Boolean(query.other_outboxes) };
  const request = { ...selection, since, until, ...places, skip_s3: Boolean(query.skip_s3) };
  const live = useOnce("erase", { ...request, dry_run: true });
  const by = Object.keys(KEYS).find((name) => query[name]);
  const what = by ? `${KEYS[by].toLowerCase()} ${visible(query[by])}` : "messages";

  /** @type {DialogProps["onConfirm"]} */
  async function erase({ reason }, { isOpen, begin }) {
    const { entries } = await send("audit", {});
    if (!isOpen()) return { text: "Cancelled. Nothing changed." };
    begin(html`<${Progress} afterId=${entries[0]?.id ?? 0} reason=${reason} total=${live.data?.erased} />`);
    const erased = await send("erase", { ...request, reason, counted: live.data?.counted }, UNANSWERED);
    const isComplete = !erased.waiting && !erased.left.length && !unsearched(erased).length && !erased.in_s3?.n_left;
    const nFound = erased.erased + erased.erased_before + (erased.in_s3?.archived_messages ?? 0) + (erased.in_s3?.bodies ?? 0);
    // An age would select other messages later.
    const again = link("erase", { ...query, since: erased.since, until: erased.until });
    const outcome = `Erased ${totals(erased)}.${isComplete ? "" : " The erasure is not complete."}`;
    return {
      text: isComplete && !nFound ? "Nothing matched, so nothing was erased." : outcome,
      details: [findings(erased, false), !isComplete && html`<p><a href=${again}>Finish this erasure</a></p>`],
      tone: isComplete && nFound ? "good" : "warn",
      topic: `erase ${JSON.stringify(selection)}`,
      isUnfinished: !isComplete,
    };
  }

  /** @param {Erased} erased */
  const previewed = (erased) => html`
    ${selectionPairs({ ...selection, since: erased.since, until: erased.until })}
    <p>Dry run: this erases <b>${totals(erased)}</b>.</p>
    ${findings(erased, true)}`;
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

/** What it erases in the table and in S3. @param {Erased} erased */
function totals({ erased, in_s3 }) {
  const { archived_messages = 0, bodies = 0 } = in_s3 ?? {};
  const inS3 = [archived_messages > 0 && counted(archived_messages, "archived message"), bodies > 0 && counted(bodies, "large payload")];
  if (!inS3.some(Boolean)) return counted(erased);
  const parts = [erased > 0 && `${counted(erased)} in the table`, ...inS3].filter(Boolean);
  return new Intl.ListFormat("en-GB").format(parts.map(String));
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
