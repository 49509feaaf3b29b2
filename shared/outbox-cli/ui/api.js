// Talks to `outbox ui`. src/console/access.rs explains the token and the key.

import { useLayoutEffect, useRef, useState } from "./libraries.js";

/** What the program last said about the login's rights in the outbox that is shown. @type {{read_only?: boolean}} */
const rights = {};

/** @returns {{key?: string, name?: string, read_only?: boolean, source?: string, has_sources?: boolean}} */
export const session = () => ({ ...JSON.parse(localStorage.getItem("outbox") ?? "{}"), ...rights });

/** Keeps `read_only` of the session current, and returns whether it can be used. The sign-in can't know it for a source. */
export function useRights() {
  const { data, error } = useLive("read_only", {}, 30);
  // A database that doesn't answer gives no reason to refuse, which must not bring the buttons back.
  const isReadOnly = useRef(data);
  isReadOnly.current ||= data;
  if (isReadOnly.current !== undefined) rights.read_only = isReadOnly.current;
  return !source() || data !== undefined || Boolean(error);
}

/** The source that the pages are about. It stands before the #, so another source loads them anew and inherits no dialog or result. */
export const source = () => new URLSearchParams(location.search).get("source") || session().source;

/** Exchanges the link's token, if it has one. After a failure, the first command explains what to do. */
export async function signIn() {
  const token = location.hash.match(/^#token=(\w+)/)?.[1];
  if (!token) return;
  history.replaceState(null, "", "#/");
  const signedIn = await post("/sign-in", { token }).catch(() => null);
  if (signedIn) localStorage.setItem("outbox", JSON.stringify(signedIn));
}

/**
 * @template {keyof Replies} C @param {C} command @param {object} options
 * @param {string} [advice] Added to the error if there is no reply.
 * @returns {Promise<Replies[C]>}
 */
export const send = (command, options, advice) => post("/command", { ...options, command, source: source() }, advice);

/** Makes all live data load again now. */
export const refresh = () => dispatchEvent(new Event("refresh"));

/**
 * Runs a command, and repeats it while the tab is visible. An error keeps the last reply.
 * @template {keyof Replies} C @param {C} command @param {object} options
 * @param {number} seconds The pause between replies. With 0, only `refresh` repeats it.
 * @returns {Live<Replies[C]>}
 */
export function useLive(command, options = {}, seconds = 3) {
  const request = JSON.stringify([command, options]);
  const [state, setState] = useState({ request });
  const [round, setRound] = useState(0);
  const again = () => document.hidden || setRound((n) => n + 1);
  useEvent("refresh", again);
  useEvent("visibilitychange", () => seconds && again());
  useLayoutEffect(() => {
    const began = performance.now();
    let isCurrent = true;
    /** @param {Live<Replies[C]>} result */
    const update = (result) => setState((last) => ({ ...(last.request === request && last), ...result, request }));
    let timer = setTimeout(() => update({ error: "still waiting for an answer" }), 10_000);
    /** @param {Live<Replies[C]>} result */
    const show = (result) => {
      if (!isCurrent) return;
      clearTimeout(timer);
      update(result);
      // A slow database gets longer pauses, so that a tab keeps it busy a tenth of the time at most. Status may check the table for 15 s.
      const pause = Math.max(seconds * 1000, Math.min(10 * (performance.now() - began), result.error ? 30_000 : 200_000));
      if (seconds) timer = setTimeout(again, pause);
    };
    send(command, options).then(
      (data) => show({ data, error: undefined, at: new Date().toISOString() }),
      (error) => show({ error: error.message }),
    );
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [request, round]);
  const { request: answered, ...live } = state;
  return answered === request ? live : {};
}

/**
 * Runs a command once for these options, however long it takes.
 * @template {keyof Replies} C @param {C} command @param {object} options @returns {Live<Replies[C]>}
 */
export function useOnce(command, options) {
  const request = JSON.stringify(options);
  const [answers, setAnswers] = useState(/** @type {Record<string, Live<Replies[C]>>} */ ({}));
  /** @param {Live<Replies[C]>} answer */
  const keep = (answer) => setAnswers((others) => ({ ...others, [request]: answer }));
  useLayoutEffect(() => {
    send(command, options).then(
      (data) => keep({ data }),
      (error) => keep({ error: error.message }),
    );
  }, [request]);
  return answers[request] ?? {};
}

/** The destinations that relays have recorded. */
export const useKnownDestinations = () => useLive("destinations", {}, 30).data?.destinations ?? [];

/** @param {string} name @param {(event: Event) => unknown} listener */
export function useEvent(name, listener) {
  // Subscribes once, because a listener that is replaced during an event misses it.
  const subscriber = useRef({ handleEvent: listener }).current;
  subscriber.handleEvent = listener;
  useLayoutEffect(() => {
    addEventListener(name, subscriber);
    return () => removeEventListener(name, subscriber);
  }, []);
}

/** @param {string} path @param {Record<string, unknown>} body */
async function post(path, body, advice = "") {
  // JavaScript has rounded such an id, so it may name another message.
  const ids = [body.id, body.after, body.ids, body.row_ids].flat();
  if (ids.some((id) => Number.isInteger(id) && !Number.isSafeInteger(id))) {
    throw new Error(`the console can't handle ids above ${Number.MAX_SAFE_INTEGER}. Use the command line`);
  }

  const headers = { "content-type": "application/json", "outbox-key": session().key ?? "" };
  const response = await fetch(path, { method: "POST", headers, body: JSON.stringify(body) }).catch(() => {
    throw new Error(`the program outbox ui does not answer. Start it again, and open the link that it prints${advice}`);
  });
  const reply = JSON.parse(await response.text(), "headers" in body ? keepDigits : undefined);
  // An admin function has sources, which only its refusal shows.
  if (response.status === 409 && !session().has_sources) {
    localStorage.setItem("outbox", JSON.stringify({ ...session(), has_sources: true }));
    dispatchEvent(new Event("storage"));
  }
  if (!response.ok) throw new Error(reply.error);
  return reply;
}

/** A header can hold a number that JavaScript would round, which stays text instead.
 * @param {string} _name @param {unknown} value @param {{source?: string}} [context] */
const keepDigits = (_name, value, { source } = {}) => (typeof value === "number" && source && source !== String(value) ? source : value);
