/** The relay's JSON API. */

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { answerOf, refusalOf, type Answer, type Said } from "./answer.js";
import { Permit, type Outcome } from "./permit.js";
import { currentPrompt } from "./prompt.js";
import { send } from "./transport.js";

const ADDRESS = "http://127.0.0.1:7460";
// The relay answers within the time that it is given; beyond that it hangs.
const GRACE_S = 2;
const TIMEOUT_S = 3;
const RETRIES = 3;
const WAIT_MAX_S = 60;

/** Who asks, and how long to wait. The names are those of the relay's API. */
export interface AskOptions {
  /** The agent's run. */
  readonly session: string;
  readonly agent?: string | undefined;
  /** Whom the agent acts for. */
  readonly subject?: string | undefined;
  /** The MCP server that has the tool. */
  readonly server?: string | undefined;
  /** The id that the agent gave the call: hooks and telemetry name the same one. */
  readonly call_id?: string | undefined;
  /** What the agent was asked. Default: that of `withPrompt`. A relay of release 0.2 refuses a call that has one. */
  readonly prompt?: string | undefined;
  /** How long to wait for an approval that is needed. */
  readonly wait_s?: number | undefined;
  readonly timeout_s?: number | undefined;
  readonly id?: string | undefined;
  /** Breaks off the question. */
  readonly signal?: AbortSignal | undefined;
}

/** Where an event belongs, in the words of the relay's API. */
export interface RecordOptions {
  readonly session: string;
  readonly parent_session?: string | undefined;
  readonly agent?: string | undefined;
  readonly subject?: string | undefined;
  readonly observed?: string | undefined;
  readonly payloads?: readonly object[] | undefined;
  readonly id?: string | undefined;
}

/** A relay. `address` is `http://HOST:PORT` or `unix:PATH`; what is not given comes from the environment. */
export class Relay {
  readonly #address: string;
  readonly #token: string | undefined;
  #lost = 0;

  constructor(address?: string, token?: string) {
    this.#address = address ?? process.env["PROOFLINE_RELAY"] ?? ADDRESS;
    this.#token = token ?? tokenOfEnvironment();
  }

  /**
   * Asks whether a tool may be called. Resolves only with a yes.
   *
   * Rejects with NotAllowed: Denied, ApprovalNeeded, SignInNeeded or NoAnswer.
   */
  async ask(tool: string, given: unknown, { wait_s = 0, timeout_s = TIMEOUT_S, signal, prompt = currentPrompt(), ...of }: AskOptions): Promise<Permit> {
    const id = of.id ?? randomUUID();
    const question = { ...of, ...(prompt && { prompt }), id, tool, arguments: given, timeout_ms: Math.max(1, Math.round(timeout_s * 1000)) };
    let answer = await this.#answer(id, "POST", "/v1/ask", question, timeout_s, signal);
    const until = performance.now() + wait_s * 1000;
    for (;;) {
      const left_s = (until - performance.now()) / 1000;
      if (answer.verdict !== "require_approval" || left_s <= 0) break;
      const wait = Math.max(1, Math.min(Math.round(left_s), WAIT_MAX_S));
      answer = await this.#answer(id, "GET", `/v1/ask/${id}?wait_s=${String(wait)}`, undefined, wait + timeout_s, signal);
    }
    if (!answer.go) throw refusalOf(answer);
    return new Permit(this, answer);
  }

  /**
   * Records what happened: one body of the contract's event, such as `{ model_call: {...} }`.
   *
   * Never rejects. Resolves to whether the relay has it; `lost` counts the events that it has not.
   */
  async record(event: object, of: RecordOptions): Promise<boolean> {
    const isTaken = await this.#retry("/v1/events", { events: [{ ...of, id: of.id ?? randomUUID(), ...event }] });
    if (!isTaken) this.#lost += 1;
    return isTaken;
  }

  /** Events that the relay did not take. */
  get lost(): number {
    return this.#lost;
  }

  /** Says what came of a call. Resolves to whether the relay has it. */
  async report(id: string, outcome: Outcome): Promise<boolean> {
    return this.#retry(`/v1/ask/${id}/outcome`, outcome);
  }

  async #answer(
    id: string,
    method: "GET" | "POST",
    path: string,
    body: object | undefined,
    timeout_s: number,
    signal: AbortSignal | undefined,
  ): Promise<Answer> {
    let said: Said;
    try {
      [, said] = await this.#send(method, path, body, timeout_s, signal);
    } catch (error) {
      signal?.throwIfAborted();
      said = { error: "relay_away", message: `the relay at ${this.#address} does not answer: ${String(error)}` };
    }
    return answerOf(id, said);
  }

  /** Sends the same again where that may help: an id is taken once. */
  async #retry(path: string, body: object): Promise<boolean> {
    for (let attempt = 0; attempt < RETRIES; attempt += 1) {
      if (attempt > 0) await sleep(100 * 2 ** attempt);
      try {
        const [status, said] = await this.#send("POST", path, body, TIMEOUT_S);
        const isTaken = status >= 200 && status < 300;
        if (isTaken || said["retry"] !== true) return isTaken;
      } catch {
        // The relay may be there the next time.
      }
    }
    return false;
  }

  async #send(method: "GET" | "POST", path: string, body: object | undefined, timeout_s: number, signal?: AbortSignal): ReturnType<typeof send> {
    return send({ address: this.#address, token: this.#token, method, path, body, timeout_s: timeout_s + GRACE_S, signal });
  }
}

function tokenOfEnvironment(): string | undefined {
  const file = process.env["PROOFLINE_TOKEN_FILE"];
  return process.env["PROOFLINE_TOKEN"] ?? (file ? readFileSync(file, "utf8").trim() : undefined);
}

let ofEnvironment: Relay | undefined;

/** Returns the relay that the environment names. */
export function shared(): Relay {
  return (ofEnvironment ??= new Relay());
}

/** As `Relay.ask`, at the relay that the environment names. */
export async function ask(tool: string, given: unknown, options: AskOptions): Promise<Permit> {
  return shared().ask(tool, given, options);
}

/** As `Relay.record`, at the relay that the environment names. */
export async function record(event: object, options: RecordOptions): Promise<boolean> {
  return shared().record(event, options);
}

/** Events that the relay did not take. */
export function lost(): number {
  return shared().lost;
}
