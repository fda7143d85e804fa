/** The client of a relay. */

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { resolve as absolute } from "node:path";

import { refusalOf, type Answer } from "./answer.js";
import { Authorization } from "./authorization.js";
import type { Context, Credential } from "./context.js";
import { encodeResult, type EncodingOptions } from "./encoding.js";
import { encodeBody, InputError, partsOf, toJson } from "./limits.js";
import {
  everything,
  FLUSH_TIMEOUT_S,
  outbox,
  warnLost,
  type Message,
} from "./outbox.js";
import { Permit, type Outcome } from "./permit.js";
import { defaultPrompt, resolve } from "./session.js";
import { type Token, Endpoint } from "./transport.js";

const ADDRESS = "http://127.0.0.1:7460";
const TIMEOUT_S = 3;
/**
 * A client remembers the sessions of this many calls. A queued outcome of an
 * older call delays the verdicts of every session.
 */
const CALLS_MAX = 10_000;

/**
 * A request's session and its context, by the names of the relay's API.
 * Default: those of the enclosing `session`.
 */
interface ContextOptions {
  /** The agent's run. */
  readonly session?: string | undefined;
  readonly parent_session?: string | undefined;
  readonly agent?: string | undefined;
  /** The person for whom the agent acts. */
  readonly subject?: string | undefined;
  readonly purpose?: string | undefined;
  readonly credential?: Credential | undefined;
}

/** The options of an authorization request, named as in the relay's API. */
export interface AskOptions extends ContextOptions, EncodingOptions {
  /** The MCP server that has the tool. */
  readonly server?: string | undefined;
  /** The name that the model saw, if the server's own name is another. */
  readonly tool_alias?: string | undefined;
  /**
   * The agent's own id for the call, which hooks and telemetry also report.
   */
  readonly call_id?: string | undefined;
  /**
   * What the agent was asked. Default: that of the enclosing `session` or
   * `withPrompt`.
   */
  readonly prompt?: string | undefined;
  /** How long to wait for an approval, also through a restart of the relay. */
  readonly wait_s?: number | undefined;
  /** How long to retry for a verdict. Default: 3. */
  readonly timeout_s?: number | undefined;
  readonly id?: string | undefined;
  /**
   * Cancels the request. If the call is allowed anyway, its outcome is
   * `cancelled`.
   */
  readonly signal?: AbortSignal | undefined;
}

/** The options of an event, named as in the relay's API. */
export interface RecordOptions extends ContextOptions {
  readonly observed?: string | undefined;
  readonly payloads?: readonly object[] | undefined;
  readonly id?: string | undefined;
}

/**
 * A client of a relay. `address` is `http://HOST:PORT` or `unix:PATH`. Both
 * parameters default to the environment's settings.
 */
export class Relay {
  readonly #endpoint: Endpoint;
  readonly #sessionsByCall = new Map<string, readonly string[]>();
  #lost = 0;

  constructor(address?: string, token?: string) {
    this.#endpoint = new Endpoint(
      address ?? process.env["PROOFLINE_RELAY"] ?? ADDRESS,
      token ?? tokenOfEnvironment(),
    );
  }

  /**
   * Requests authorization for a tool call, and resolves to a permit if it is
   * allowed.
   *
   * Rejects with NotAllowed: Denied, ApprovalNeeded, SignInNeeded or NoAnswer.
   * After an abort, it rejects with the signal's reason.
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
    signal?.throwIfAborted();

    const [context, members] = withContext(others, prompt);
    this.#remember(id, context);
    const authorization = new Authorization(this.#endpoint, {
      id,
      context,
      members: {
        ...members,
        ...(context.prompt && { prompt: context.prompt }),
        tool,
      },
      arguments: given,
      encoding: { exclude, encode },
      wait_s,
      timeout_s,
      signal,
    });

    const running = authorization.run();
    let answer: Answer;
    try {
      answer = await abortable(running, signal);
    } catch (error) {
      void this.#cancel(id, authorization, running);
      throw error;
    }

    if (authorization.changed.length > 0)
      await this.report(id, { status: "cancelled" });
    if (!answer.go) throw refusalOf(answer);
    return new Permit(this, answer);
  }

  /**
   * Records an event: one body of the contract, such as `{ model_call: {...} }`.
   *
   * Never rejects because of the relay. Resolves to whether the relay has the
   * event now. If the relay is unreachable, the event is retried in the
   * background, so do not record it again.
   */
  async record(
    event: object,
    { id = randomUUID(), ...options }: RecordOptions = {},
  ): Promise<boolean> {
    const [context, members] = withContext(options);
    const description = `an event of the session "${context.id}"`;
    const openings = context.pendingOpenings(this.#endpoint.address);
    const earlier = [...openings.values()];
    const own = { ...members, id, ...event };

    let body: string;
    try {
      body = encodeBody({ events: [...earlier, own] }, [
        ...partsOf(own),
        ["the session's prompt", earlier],
      ]);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      warnLost(description, `${error.message}. Change or omit that value`);
      this.#countLost();
      return false;
    }

    return outbox.submit({
      endpoint: this.#endpoint,
      kind: "event",
      path: "/v1/events",
      body,
      description,
      sessions: context.relatedSessions(),
      onLost: this.#countLost,
      onDelivered: () => {
        context.noteAccepted(openings.keys());
      },
    });
  }

  /**
   * Reports the outcome of a call, also of a refused one that ran anyway.
   * Resolves to whether the relay has it now. If the relay is unreachable, the
   * outcome is retried in the background.
   */
  async report(id: string, outcome: Outcome): Promise<boolean> {
    return outbox.submit(this.#outcome(id, outcome));
  }

  /**
   * Retries the outcomes and events that are queued for this relay. Resolves to
   * whether none is left. After the timeout, the rest stays queued.
   */
  async flush(timeout_s = FLUSH_TIMEOUT_S): Promise<boolean> {
    return outbox.flush(
      ({ endpoint }) => endpoint.equals(this.#endpoint),
      timeout_s,
    );
  }

  /**
   * How many of this client's outcomes and events the relay lacks. A queued one
   * counts until a retry delivers it.
   */
  get lost(): number {
    const queued = outbox.count(
      ({ onLost, isSpeculative }) =>
        onLost === this.#countLost && !isSpeculative,
    );
    return queued + this.#lost;
  }

  /** Ends a call that will not run, whatever its last attempt returns. */
  async #cancel(
    id: string,
    authorization: Authorization,
    running: Promise<Answer>,
  ): Promise<void> {
    const answer = await running.catch(() => undefined);
    if (!authorization.mayBeAllowed) return;

    await outbox.submit({
      ...this.#outcome(id, { status: "cancelled" }),
      isSpeculative: answer?.go !== true,
    });
  }

  #outcome(id: string, { result, ...members }: Outcome): Message {
    // The result is spliced in as text, because it may be large.
    const json = toJson(members) ?? "{}";
    const encoded = encodeResult(result);

    return {
      endpoint: this.#endpoint,
      kind: "outcome",
      path: `/v1/ask/${id}/outcome`,
      body:
        encoded === undefined
          ? json
          : `${json.slice(0, -1)},"result":${encoded}}`,
      description: `the outcome of the call "${id}"`,
      sessions: this.#sessionsByCall.get(id) ?? [],
      onLost: this.#countLost,
    };
  }

  #remember(id: string, context: Context): void {
    this.#sessionsByCall.set(id, context.relatedSessions());

    const [oldest = id] = this.#sessionsByCall.keys();
    if (this.#sessionsByCall.size > CALLS_MAX)
      this.#sessionsByCall.delete(oldest);
  }

  readonly #countLost = (): void => {
    this.#lost += 1;
  };
}

/** Settles as `work` does, but rejects as soon as the signal is aborted. */
async function abortable<Result>(
  work: Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  if (!signal) return work;

  let onAbort = (): void => undefined;
  const aborted = new Promise<void>((resolve) => (onAbort = resolve));
  signal.addEventListener("abort", onAbort);
  try {
    await Promise.race([aborted, work.catch(() => undefined)]);
  } finally {
    signal.removeEventListener("abort", onAbort);
  }

  signal.throwIfAborted();
  return work;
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

function tokenOfEnvironment(): Token | undefined {
  const token = process.env["PROOFLINE_TOKEN"];
  const file = process.env["PROOFLINE_TOKEN_FILE"];
  if (token !== undefined || !file) return token;

  // A file that cannot be read is an error at the start.
  readFileSync(file);
  return { file: absolute(file) };
}

let defaultClient: Relay | undefined;

/** Returns the default client, which the environment configures. */
export function shared(): Relay {
  return (defaultClient ??= new Relay());
}

/** Calls `Relay.ask` on the default client. */
export async function ask(
  tool: string,
  given: unknown,
  options: AskOptions = {},
): Promise<Permit> {
  return shared().ask(tool, given, options);
}

/** Calls `Relay.record` on the default client. */
export async function record(
  event: object,
  options: RecordOptions = {},
): Promise<boolean> {
  return shared().record(event, options);
}

/** Like `Relay.flush`, for every client in this process. */
export async function flush(timeout_s = FLUSH_TIMEOUT_S): Promise<boolean> {
  return outbox.flush(everything, timeout_s);
}

/** Returns how many outcomes and events of the default client the relay lacks. */
export function lost(): number {
  return shared().lost;
}
