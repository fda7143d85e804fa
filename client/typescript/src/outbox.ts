/**
 * The retry queue for outcomes and events that a relay has not accepted yet.
 *
 * A message ends up either delivered or counted as lost. It is in the queue
 * from its first attempt on, so that a verdict can wait for a report that
 * nobody awaits.
 *
 * There is one queue for the process, because several clients may serve one
 * session.
 */

import { setTimeout as sleep } from "node:timers/promises";

import { grouped } from "./limits.js";
import {
  backoffMs,
  deadlineIn,
  Response,
  TIMER_MAX_MS,
  type Endpoint,
} from "./transport.js";

export const ATTEMPT_TIMEOUT_S = 5;
export const FLUSH_TIMEOUT_S = 5;
/** A retry also gets the time that its body takes over a link this slow. */
const SLOW_LINK_BYTES_PER_S = 32_000;

const LIMITS = {
  messages: 10_000,
  bytes: 64 << 20,
  /** By default, a relay records the outcome UNKNOWN after this time. */
  retry_for_s: 900,
};

/** An outcome or an event. */
export interface Message {
  readonly endpoint: Endpoint;
  readonly kind: "outcome" | "event";
  readonly path: string;
  readonly body: string;
  readonly description: string;
  /** Its session and that session's ancestors. Empty if they are unknown. */
  readonly sessions: readonly string[];
  readonly onLost: () => void;
  readonly onDelivered?: () => void;
  /**
   * It cancels a request that may never have arrived, so a refusal loses
   * nothing.
   */
  readonly isSpeculative?: boolean;
}

type Filter = (message: Message) => boolean;

interface Entry {
  readonly message: Message;
  readonly expires: number;
  /** What it counts against the bounds: nothing until an attempt has failed. */
  bytes?: number;
  /** The attempt in progress, or the final one. */
  attempt?: Promise<Response> | undefined;
}

/** A bounded queue. Its timers do not keep the process alive. */
export class Outbox {
  /** Oldest first. */
  readonly #queue = new Set<Entry>();
  readonly #waiting = { messages: 0, bytes: 0 };
  #hasWorker = false;
  #isOverflowing = false;

  constructor(private readonly limits = LIMITS) {}

  /**
   * Tries to deliver a message once, and keeps it if a retry may succeed.
   * Resolves to whether the relay has it.
   */
  async submit(message: Message): Promise<boolean> {
    const entries = [...this.#queue];
    const entry =
      entries.find((other) => isSame(other.message, message)) ??
      this.#add(message);

    const earlier = entries.filter(
      (other) =>
        other !== entry &&
        other.bytes !== undefined &&
        message.kind === "event" &&
        concerns(other.message, message.endpoint, message.sessions),
    );
    const problem =
      earlier.length > 0
        ? await this.#drain(earlier, deadlineIn(ATTEMPT_TIMEOUT_S))
        : undefined;

    const response = problem ?? (await this.#attempt(entry));
    if (response.isRetryable) this.#keep(entry);
    return response.isOk;
  }

  /**
   * Tries the wanted messages once, in order. Resolves to the last error, or to
   * `undefined` if none of them is left.
   */
  async drain(wanted: Filter, deadline: number): Promise<Response | undefined> {
    return this.#drain(this.#select(wanted), deadline);
  }

  /**
   * Retries the wanted messages until the timeout. Resolves to whether none is
   * left.
   */
  async flush(wanted: Filter, timeout_s: number): Promise<boolean> {
    const deadline = deadlineIn(timeout_s);
    for (let retries = 0; await this.drain(wanted, deadline); retries += 1) {
      const left = deadline - performance.now();
      if (left <= 0) break;
      await sleep(Math.min(backoffMs(retries), left));
    }
    return this.#select(wanted).length === 0;
  }

  /** Returns how many of the wanted messages wait for a retry. */
  count(wanted: Filter): number {
    return this.#select(wanted).filter(({ bytes }) => bytes !== undefined)
      .length;
  }

  async #drain(
    entries: readonly Entry[],
    deadline: number,
  ): Promise<Response | undefined> {
    let problem: Response | undefined;
    // An event never overtakes an earlier message. An outcome may: a relay whose
    // own queue is full refuses events, but still accepts outcomes.
    const stalled: Message[] = [];

    for (const entry of entries) {
      const { endpoint, kind } = entry.message;
      const isStalled = stalled.some(
        (other) =>
          (kind === "event" || other.kind === kind) &&
          other.endpoint.equals(endpoint),
      );
      if (isStalled || !this.#queue.has(entry)) continue;

      const response = await until(deadline, () => this.#attempt(entry));
      if (!response)
        return (
          problem ??
          Response.failure("backlog", "the retry queue is still being sent", {
            retry: true,
          })
        );
      if (response.isRetryable) {
        problem = response;
        stalled.push(entry.message);
      }
    }
    return problem;
  }

  /** Concurrent callers share one attempt. */
  async #attempt(entry: Entry): Promise<Response> {
    const { endpoint, path, body } = entry.message;
    const transfer_s = (entry.bytes ?? 0) / SLOW_LINK_BYTES_PER_S;
    entry.attempt ??= endpoint
      .send(path, body, ATTEMPT_TIMEOUT_S + transfer_s)
      .then((response) => {
        if (response.isRetryable) entry.attempt = undefined;
        else if (this.#remove(entry)) settle(entry.message, response);
        return response;
      });
    return entry.attempt;
  }

  #add(message: Message): Entry {
    if (this.#queue.size === 0)
      process.on("beforeExit", this.#beforeExit).on("exit", this.#onExit);

    const entry = { message, expires: deadlineIn(this.limits.retry_for_s) };
    this.#queue.add(entry);
    return entry;
  }

  /** Keeps a message for retries, within the bounds. */
  #keep(entry: Entry): void {
    if (!this.#queue.has(entry) || entry.bytes !== undefined) return;
    if (this.#waiting.messages === 0) this.#isOverflowing = false;

    entry.bytes = Buffer.byteLength(entry.message.body);
    this.#waiting.messages += 1;
    this.#waiting.bytes += entry.bytes;

    const { messages, bytes } = this.limits;
    // An outcome displaces events, because later verdicts depend on it.
    const canDisplace =
      entry.message.kind === "outcome" && entry.bytes <= bytes;
    while (this.#waiting.messages > messages || this.#waiting.bytes > bytes) {
      const events = canDisplace
        ? this.#select(({ kind }) => kind === "event")
        : [];
      this.#dropForSpace(
        events.findLast((it) => it.bytes !== undefined) ?? entry,
      );
    }

    if (!this.#hasWorker) void this.#retry();
  }

  #dropForSpace(entry: Entry): void {
    this.#remove(entry);
    entry.message.onLost();

    // One warning for each overflow: a long outage would flood the log.
    if (this.#isOverflowing) return;
    this.#isOverflowing = true;
    warnLost(
      entry.message.description,
      `the retry queue is full (${grouped(this.limits.messages)} messages or ${grouped(this.limits.bytes)} bytes). ` +
        "Check that the relay is running. lost() counts further losses",
    );
  }

  async #retry(): Promise<void> {
    this.#hasWorker = true;
    for (let retries = 0; this.#waiting.messages > 0; retries += 1) {
      await sleep(backoffMs(retries), undefined, { ref: false });
      const problem = await this.drain(everything, Infinity);
      if (!problem) continue;

      const now = performance.now();
      this.#giveUp(
        [...this.#queue].filter(({ expires }) => expires <= now),
        `retries failed for ${String(this.limits.retry_for_s)} s: ${problem.message}`,
      );
    }
    this.#hasWorker = false;
  }

  /**
   * The event loop is empty: flush for a bounded time, and give up on the rest.
   */
  readonly #beforeExit = (): void => {
    const entries = [...this.#queue];
    void this.flush(everything, FLUSH_TIMEOUT_S).then(() => {
      this.#giveUp(
        entries,
        `the process is exiting, and the relay accepted no retry within ${String(FLUSH_TIMEOUT_S)} s. ` +
          "Await flush() with a longer timeout first",
      );
    });
  };

  /** After `process.exit` nothing asynchronous runs, not even `emitWarning`. */
  readonly #onExit = (): void => {
    this.#giveUp(
      [...this.#queue],
      "the process exited before a retry. Await flush() first",
      (text) => {
        console.error(`ProoflineWarning: ${text}`);
      },
    );
  };

  #giveUp(entries: readonly Entry[], reason: string, print = warn): void {
    const lost = entries.filter((entry) => this.#remove(entry));
    const [first] = lost;
    if (!first) return;

    const more = lost.length > 1 ? ` and ${grouped(lost.length - 1)} more` : "";
    warnLost(first.message.description + more, reason, print);
    for (const { message } of lost) message.onLost();
  }

  #select(wanted: Filter): Entry[] {
    return [...this.#queue].filter(({ message }) => wanted(message));
  }

  /** Returns whether it was queued, so that it is settled once. */
  #remove(entry: Entry): boolean {
    if (!this.#queue.delete(entry)) return false;

    if (entry.bytes !== undefined) {
      this.#waiting.messages -= 1;
      this.#waiting.bytes -= entry.bytes;
    }
    if (this.#queue.size === 0)
      process.off("beforeExit", this.#beforeExit).off("exit", this.#onExit);
    return true;
  }
}

export const outbox = new Outbox();

export function everything(): boolean {
  return true;
}

/** Returns whether a message may belong to the same tree of sessions. */
export function concerns(
  message: Message,
  endpoint: Endpoint,
  sessions: readonly string[],
): boolean {
  return (
    message.endpoint.equals(endpoint) &&
    (message.sessions.length === 0 ||
      message.sessions.some((id) => sessions.includes(id)))
  );
}

export function warnLost(
  description: string,
  reason: string,
  print = warn,
): void {
  print(`Proofline lost ${description}: ${reason}`);
}

function warn(text: string): void {
  process.emitWarning(text, "ProoflineWarning");
}

function isSame(one: Message, other: Message): boolean {
  return (
    one.path === other.path &&
    one.body === other.body &&
    one.endpoint.equals(other.endpoint)
  );
}

function settle(message: Message, response: Response): void {
  if (response.isOk) {
    message.onDelivered?.();
  } else if (!message.isSpeculative) {
    warnLost(message.description, response.message);
    message.onLost();
  }
}

/** Resolves to the result of some work, or to `undefined` at the deadline. */
async function until<Result>(
  deadline: number,
  work: () => Promise<Result>,
): Promise<Result | undefined> {
  const left = deadline - performance.now();
  if (left <= 0) return undefined;
  // An attempt has a timeout of its own.
  if (left > TIMER_MAX_MS) return work();

  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<undefined>((resolve) => {
    timer = setTimeout(resolve, left, undefined);
  });
  try {
    return await Promise.race([work(), timeout]);
  } finally {
    clearTimeout(timer);
  }
}
