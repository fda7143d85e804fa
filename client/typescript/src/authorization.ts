/**
 * One authorization request, from its first attempt to its verdict.
 *
 * Every attempt has the same id, so the relay decides the call once. No attempt
 * overtakes a queued outcome or event of its session, because the verdict may
 * depend on it.
 *
 * A wait for an approval polls, and does not use the relay's long poll. The
 * relay finishes a long poll even after its client has disconnected, which
 * would use up the approval of a call that has been cancelled.
 */

import { setTimeout as sleep } from "node:timers/promises";

import { answerOf, hasVerdict, type Answer } from "./answer.js";
import type { Context } from "./context.js";
import { EncodedArguments, type EncodingOptions } from "./encoding.js";
import { encodeBody, InputError, partsOf } from "./limits.js";
import { ATTEMPT_TIMEOUT_S, concerns, outbox } from "./outbox.js";
import {
  backoffMs,
  deadlineIn,
  GRACE_S,
  type Endpoint,
  type Response,
} from "./transport.js";

/**
 * How long the relay may take for the verdict on a call that was just approved.
 */
const POLL_TIMEOUT_S = 10;

export interface Request {
  readonly id: string;
  readonly context: Context;
  /**
   * The members of the body, apart from the id, the timeout and the arguments.
   */
  readonly members: object;
  readonly arguments: unknown;
  readonly encoding: EncodingOptions;
  readonly wait_s: number;
  readonly timeout_s: number;
  readonly signal: AbortSignal | undefined;
}

/** Gets the verdict for one call. */
export class Authorization {
  /**
   * True from the start of an attempt until a response shows that the call was
   * stopped.
   */
  mayBeAllowed = false;
  /** The arguments that changed while the call waited for its approval. */
  changed: readonly string[] = [];

  constructor(
    private readonly endpoint: Endpoint,
    private readonly request: Request,
  ) {}

  /**
   * Resolves to the last response. After an abort it starts no further attempt,
   * but it reads the response to the one in progress.
   */
  async run(): Promise<Answer> {
    try {
      return await this.#run();
    } catch (error) {
      if (!(error instanceof InputError)) throw error;

      const advice = error.message.startsWith("the argument")
        ? "Pass a smaller value, or name the argument in the option `exclude` or `encode`"
        : "Change or omit that value";
      return answerOf(this.request.id, {
        error: error.code,
        message: `${error.message}. ${advice}`,
      });
    }
  }

  async #run(): Promise<Answer> {
    const { id, context, encoding, timeout_s } = this.request;
    const encoded = new EncodedArguments(this.request.arguments, encoding);
    const body = this.#body(encoded, encoded.members());

    const deadline = deadlineIn(timeout_s);
    const response = await this.#retry(() => this.#post(body), deadline);

    const first = answerOf(id, response.body);
    if (hasVerdict(first))
      context.noteAccepted([context.promptKey(this.endpoint.address)]);
    if (first.verdict !== "require_approval") return first;
    if (encoded.incomplete.length > 0) return unapprovable(first, encoded);

    const answer = await this.#awaitApproval(first, body);
    if (answer.go) this.changed = this.#changesSince(encoded);
    return this.changed.length > 0 ? outdated(answer, this.changed) : answer;
  }

  async #awaitApproval(held: Answer, body: string): Promise<Answer> {
    const deadline = deadlineIn(this.request.wait_s);
    let answer = held;

    for (
      let polls = 0;
      answer.verdict === "require_approval" && performance.now() < deadline;
      polls += 1
    ) {
      await this.#pause(polls, deadline);
      const response = await this.#retry(() => this.#poll(body), deadline);
      answer = answerOf(held.id, response.body);
    }
    return answer;
  }

  #changesSince(encoded: EncodedArguments): string[] {
    try {
      return encoded.changedIn(
        new EncodedArguments(this.request.arguments, this.request.encoding),
      );
    } catch (error) {
      // They were within the limits before.
      if (error instanceof InputError) return ["arguments"];
      throw error;
    }
  }

  /**
   * Repeats an attempt until its response is final, or the deadline has passed.
   */
  async #retry(
    attempt: () => Promise<Response>,
    deadline: number,
  ): Promise<Response> {
    for (let retries = 0; ; retries += 1) {
      const response = (await this.#sendBacklog()) ?? (await attempt());
      if (!response.isRetryable || performance.now() >= deadline)
        return response;
      await this.#pause(retries, deadline);
    }
  }

  async #pause(retries: number, deadline: number): Promise<void> {
    const delay = Math.min(backoffMs(retries), deadline - performance.now());
    await sleep(Math.max(1, delay), undefined, { signal: this.request.signal });
  }

  /**
   * Sends what must precede the verdict. Resolves to the error if that fails.
   */
  async #sendBacklog(): Promise<Response | undefined> {
    const { context, timeout_s } = this.request;
    const sessions = context.relatedSessions();
    const problem = await outbox.drain(
      (message) => concerns(message, this.endpoint, sessions),
      deadlineIn(timeout_s + GRACE_S),
    );
    if (problem)
      return problem.explained(
        `an earlier outcome or event of the session "${context.id}" is not delivered yet`,
      );

    // A session without a parent needs no opening event: the request has its prompt.
    const openings =
      context.outer && context.pendingOpenings(this.endpoint.address);
    if (!openings?.size) return undefined;

    const events = [...openings.values()];
    const body = encodeBody({ events }, [["the session's prompt", events]]);
    const response = await this.endpoint.send(
      "/v1/events",
      body,
      ATTEMPT_TIMEOUT_S,
    );
    if (!response.isOk)
      return response.explained(
        `the start of the session "${context.id}" was not recorded`,
      );

    context.noteAccepted(openings.keys());
    return undefined;
  }

  async #poll(body: string): Promise<Response> {
    const response = await this.#send(
      `/v1/ask/${this.request.id}?wait_s=0`,
      undefined,
      POLL_TIMEOUT_S,
    );
    // The relay has lost its state, or another one has replaced it.
    return response.error === "unknown_id" ? this.#post(body) : response;
  }

  /**
   * A retry gets the whole timeout too. With only the remainder, the relay could
   * take a healthy ledger for unreachable, and let a fail-open tool run.
   */
  async #post(body: string): Promise<Response> {
    return this.#send("/v1/ask", body, this.request.timeout_s);
  }

  async #send(
    path: string,
    body: string | undefined,
    timeout_s: number,
  ): Promise<Response> {
    this.request.signal?.throwIfAborted();

    this.mayBeAllowed = true;
    const response = await this.endpoint.send(path, body, timeout_s + GRACE_S);
    const answer = answerOf(this.request.id, response.body);
    if (hasVerdict(answer)) this.mayBeAllowed = answer.go;
    return response;
  }

  #body(encoded: EncodedArguments, argumentMembers: object): string {
    const { id, members, timeout_s } = this.request;
    const timeout_ms = Math.max(1, Math.round(timeout_s * 1000));
    return encodeBody({ ...members, id, timeout_ms, ...argumentMembers }, [
      ...encoded.parts(),
      ...partsOf(members),
    ]);
  }
}

function unapprovable(answer: Answer, encoded: EncodedArguments): Answer {
  const message =
    `${answer.rules.join(", ") || "the ledger"} requires an approval, which cannot cover this call: ` +
    `the value of ${listed(encoded.incomplete)} cannot be encoded. ` +
    "Name it in the option `exclude`, or give the option `encode` a function for it";
  return { ...answer, message, grant: undefined };
}

function outdated(answer: Answer, changed: readonly string[]): Answer {
  const message =
    `the value of ${listed(changed)} changed while the call waited for its approval. ` +
    "Retry the call to request a new approval";
  return { ...answer, go: false, verdict: "require_approval", message };
}

function listed(names: readonly string[]): string {
  return names.map((name) => `\`${name}\``).join(" and ");
}
