/** The relay's JSON API. */

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import {
  answerOf,
  hasVerdict,
  NoAnswer,
  refusalOf,
  type Answer,
  type Said,
} from "./answer.js";
import type { Context, Credential } from "./context.js";
import { EncodedArguments, type EncodingOptions } from "./encoding.js";
import { Permit, type Outcome } from "./permit.js";
import { defaultPrompt, resolve } from "./session.js";
import { send } from "./transport.js";

const ADDRESS = "http://127.0.0.1:7460";
// The relay answers within the time that it is given; beyond that it hangs.
const GRACE_S = 2;
const TIMEOUT_S = 3;
const RETRIES = 3;
const WAIT_MAX_S = 60;
/**
 * How a relay before release 0.4 refuses the members of a request that it does
 * not know.
 */
const UNKNOWN_MEMBER = /unknown field `arguments_(digest|incomplete)`/;

/**
 * A request's session and its context, by the names of the relay's API.
 * Default: those of the enclosing `session`.
 */
interface ContextOptions {
  /** The agent's run. */
  readonly session?: string | undefined;
  readonly parent_session?: string | undefined;
  readonly agent?: string | undefined;
  /** Whom the agent acts for. */
  readonly subject?: string | undefined;
  readonly purpose?: string | undefined;
  readonly credential?: Credential | undefined;
}

/** Who asks, and how long to wait. The names are those of the relay's API. */
export interface AskOptions extends ContextOptions, EncodingOptions {
  /** The MCP server that has the tool. */
  readonly server?: string | undefined;
  /**
   * The id that the agent gave the call: hooks and telemetry name the same one.
   */
  readonly call_id?: string | undefined;
  /**
   * What the agent was asked. Default: that of the enclosing `session` or
   * `withPrompt`. A relay of release 0.2 refuses a call that has one.
   */
  readonly prompt?: string | undefined;
  /** How long to wait for an approval that is needed. */
  readonly wait_s?: number | undefined;
  readonly timeout_s?: number | undefined;
  readonly id?: string | undefined;
  /** Breaks off the question. */
  readonly signal?: AbortSignal | undefined;
}

/** Where an event belongs, in the words of the relay's API. */
export interface RecordOptions extends ContextOptions {
  readonly observed?: string | undefined;
  readonly payloads?: readonly object[] | undefined;
  readonly id?: string | undefined;
}

/**
 * A relay. `address` is `http://HOST:PORT` or `unix:PATH`; what is not given
 * comes from the environment.
 */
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
  async ask(
    tool: string,
    given: unknown,
    options: AskOptions = {},
  ): Promise<Permit> {
    const {
      wait_s = 0,
      timeout_s = TIMEOUT_S,
      signal,
      prompt = defaultPrompt(),
      id = randomUUID(),
      exclude,
      encode,
      ...others
    } = options;
    const encoded = new EncodedArguments(given, { exclude, encode });
    const [context, members] = withContext(others, prompt);
    const timeout_ms = Math.max(1, Math.round(timeout_s * 1000));
    const question = {
      ...members,
      ...(context.prompt && { prompt: context.prompt }),
      id,
      tool,
      timeout_ms,
    };
    // A session without a parent needs no event first: the request has its
    // prompt.
    const problem = context.outer && (await this.#record(context, [], signal));
    if (problem) {
      const failed = answerOf(id, {
        error: problem["error"],
        message: problem["message"],
      });
      throw new NoAnswer({
        ...failed,
        message: `the start of the session "${context.id}" was not recorded: ${failed.message}`,
      });
    }

    let answer = await this.#answer(
      id,
      "POST",
      "/v1/ask",
      { ...question, ...encoded.members() },
      timeout_s,
      signal,
    );
    if (answer.verdict === "invalid" && UNKNOWN_MEMBER.test(answer.message)) {
      answer = await this.#answer(
        id,
        "POST",
        "/v1/ask",
        { ...question, arguments: encoded.forOlderRelay() },
        timeout_s,
        signal,
      );
    }
    if (hasVerdict(answer))
      context.noteAccepted([context.promptKey(this.#address)]);

    const isHeld = answer.verdict === "require_approval";
    if (isHeld && encoded.incomplete.length > 0) {
      const message =
        `${answer.rules.join(", ") || "the ledger"} requires an approval, which cannot cover this call: the value of ` +
        `${listed(encoded.incomplete)} cannot be encoded. Name it in the option \`exclude\`, or give the option \`encode\` a function for it`;
      throw refusalOf({ ...answer, message });
    }

    const until = performance.now() + wait_s * 1000;
    for (;;) {
      const left_s = (until - performance.now()) / 1000;
      if (answer.verdict !== "require_approval" || left_s <= 0) break;
      const wait = Math.max(1, Math.min(Math.round(left_s), WAIT_MAX_S));
      answer = await this.#answer(
        id,
        "GET",
        `/v1/ask/${id}?wait_s=${String(wait)}`,
        undefined,
        wait + timeout_s,
        signal,
      );
    }
    if (!answer.go) throw refusalOf(answer);

    const changed = isHeld
      ? encoded.changedIn(new EncodedArguments(given, { exclude, encode }))
      : [];
    if (changed.length > 0) {
      await this.report(id, { status: "cancelled" });
      const message = `the value of ${listed(changed)} changed while the call waited for its approval: ask again`;
      throw refusalOf({
        ...answer,
        go: false,
        verdict: "require_approval",
        message,
      });
    }
    return new Permit(this, answer);
  }

  /**
   * Records what happened: one body of the contract's event, such as
   * `{ model_call: {...} }`.
   *
   * Never rejects because of the relay. Resolves to whether the relay has it;
   * `lost` counts the events that it has not.
   */
  async record(
    event: object,
    { id = randomUUID(), ...options }: RecordOptions = {},
  ): Promise<boolean> {
    const [context, members] = withContext(options);
    const isTaken =
      (await this.#record(context, [{ ...members, id, ...event }])) ===
      undefined;
    if (!isTaken) this.#lost += 1;
    return isTaken;
  }

  /** Events that the relay did not take. */
  get lost(): number {
    return this.#lost;
  }

  /**
   * Says what came of a call, also of a refused one that ran anyway. Resolves
   * to whether the relay has it.
   */
  async report(id: string, outcome: Outcome): Promise<boolean> {
    return (await this.#retry(`/v1/ask/${id}/outcome`, outcome)) === undefined;
  }

  /**
   * Sends events after the session's pending opening events. Resolves to the
   * relay's error, if there is one.
   */
  async #record(
    context: Context,
    events: object[],
    signal?: AbortSignal,
  ): Promise<Said | undefined> {
    const openings = context.pendingOpenings(this.#address);
    if (openings.size + events.length === 0) return undefined;
    const problem = await this.#retry(
      "/v1/events",
      { events: [...openings.values(), ...events] },
      signal,
    );
    if (problem === undefined) context.noteAccepted(openings.keys());
    return problem;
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
      said = this.#unreachable(error);
    }
    return answerOf(id, said);
  }

  #unreachable(error: unknown): Said {
    return {
      error: "relay_away",
      message: `the relay at ${this.#address} does not answer: ${String(error)}`,
    };
  }

  /**
   * Sends the same again where that may help: an id is taken once. Resolves to
   * the last error, unless the relay accepted it.
   */
  async #retry(
    path: string,
    body: object,
    signal?: AbortSignal,
  ): Promise<Said | undefined> {
    let problem: Said = {};
    for (let attempt = 0; attempt < RETRIES; attempt += 1) {
      if (attempt > 0) await sleep(100 * 2 ** attempt);
      try {
        const [status, said] = await this.#send(
          "POST",
          path,
          body,
          TIMEOUT_S,
          signal,
        );
        if (status >= 200 && status < 300) return undefined;
        problem = said;
        if (said["retry"] !== true) break;
      } catch (error) {
        signal?.throwIfAborted();
        problem = this.#unreachable(error);
      }
    }
    return problem;
  }

  async #send(
    method: "GET" | "POST",
    path: string,
    body: object | undefined,
    timeout_s: number,
    signal?: AbortSignal,
  ): ReturnType<typeof send> {
    return send({
      address: this.#address,
      token: this.#token,
      method,
      path,
      body,
      timeout_s: timeout_s + GRACE_S,
      signal,
    });
  }
}

/** Returns a request's context, and its members with those of the context. */
function withContext(
  options: ContextOptions,
  prompt?: string,
): [Context, object] {
  const {
    session,
    parent_session: parent,
    agent,
    subject,
    purpose,
    credential,
    ...others
  } = options;
  const context = resolve(session, {
    parent,
    agent,
    subject,
    purpose,
    credential,
    prompt,
  });
  return [context, { ...others, ...context.members() }];
}

function listed(names: readonly string[]): string {
  return names.map((name) => `\`${name}\``).join(" and ");
}

function tokenOfEnvironment(): string | undefined {
  const file = process.env["PROOFLINE_TOKEN_FILE"];
  return (
    process.env["PROOFLINE_TOKEN"] ??
    (file ? readFileSync(file, "utf8").trim() : undefined)
  );
}

let ofEnvironment: Relay | undefined;

/** Returns the relay that the environment names. */
export function shared(): Relay {
  return (ofEnvironment ??= new Relay());
}

/** As `Relay.ask`, at the relay that the environment names. */
export async function ask(
  tool: string,
  given: unknown,
  options: AskOptions = {},
): Promise<Permit> {
  return shared().ask(tool, given, options);
}

/** As `Relay.record`, at the relay that the environment names. */
export async function record(
  event: object,
  options: RecordOptions = {},
): Promise<boolean> {
  return shared().record(event, options);
}

/** Events that the relay did not take. */
export function lost(): number {
  return shared().lost;
}
