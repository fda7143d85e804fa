/** Permission to run a call, and the report of its outcome. */

import { running, tokenOf } from "./access.js";
import type { Answer } from "./answer.js";

export type Status =
  "succeeded" | "failed" | "cancelled" | "timed_out" | "unknown";

/** The outcome of a call, named as in the relay's API. */
export interface Outcome {
  readonly status: Status;
  readonly error_type?: string;
  readonly records?: number;
  readonly bytes_in?: number;
  readonly bytes_out?: number;
  readonly duration_ms?: number;
  readonly amount_minor?: number;
  readonly result?: unknown;
}

/** Accepts outcomes, as a relay's client does. */
export interface Reporter {
  report(id: string, outcome: Outcome): Promise<boolean>;
}

/**
 * Permission to run a call once. Pass the call to `run`, or call `report` after
 * it. Otherwise its outcome becomes `unknown`.
 */
export class Permit {
  readonly #began = performance.now();
  #isReported = false;

  constructor(
    readonly relay: Reporter,
    readonly answer: Answer,
  ) {}

  /** Returns the call's access token, or throws `NoToken`. */
  accessToken(): string {
    return tokenOf(this.answer);
  }

  /** Runs the call, and reports its outcome. */
  async run<Result>(call: () => Result | PromiseLike<Result>): Promise<Result> {
    let result: Result;
    try {
      result = await running(this.answer, call);
    } catch (error) {
      await this.report(...failure(error));
      throw error;
    }
    await this.report("succeeded", { result });
    return result;
  }

  /**
   * Reports the call's outcome, as `Relay.report` does. The first report counts.
   */
  async report(
    status: Status = "succeeded",
    { result, ...more }: Omit<Outcome, "status"> = {},
  ): Promise<boolean> {
    if (this.#isReported) return false;
    this.#isReported = true;

    const duration_ms = Math.round(performance.now() - this.#began);
    return this.relay.report(this.answer.id, {
      status,
      duration_ms,
      ...more,
      ...(result !== undefined && result !== null && { result }),
    });
  }
}

/** Returns the outcome of a call that threw. */
export function failure(error: unknown): [Status, { error_type: string }] {
  const error_type = error instanceof Error ? error.name : typeof error;
  const status = {
    AbortError: "cancelled",
    TimeoutError: "timed_out",
  } as const;
  return [
    error_type in status ? status[error_type as keyof typeof status] : "failed",
    { error_type },
  ];
}
