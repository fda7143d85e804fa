/** A call that may run. */

import type { Answer } from "./answer.js";
import { toJson } from "./transport.js";

export type Status =
  "succeeded" | "failed" | "cancelled" | "timed_out" | "unknown";

/** What came of a call, in the words of the relay's API. */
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

/** Takes outcomes: a relay. */
export interface Reporter {
  report(id: string, outcome: Outcome): Promise<boolean>;
}

/**
 * A call that may run, once. Give the call to `run`, or say by `report` what
 * came of it; without an outcome it becomes `unknown`.
 */
export class Permit {
  readonly #began = performance.now();
  #isReported = false;

  constructor(
    readonly relay: Reporter,
    readonly answer: Answer,
  ) {}

  /** Runs the call, and reports what came of it. */
  async run<Result>(call: () => Result | PromiseLike<Result>): Promise<Result> {
    let result: Result;
    try {
      result = await call();
    } catch (error) {
      await this.report(...failure(error));
      throw error;
    }
    await this.report("succeeded", { result });
    return result;
  }

  /**
   * Says what came of the call. The first report counts. Returns whether the
   * relay has it.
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
      ...(isJson(result) && { result }),
    });
  }
}

/** Returns what to report of a call that threw. */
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

/**
 * A bare `bigint` is no JSON value, and is not sent. Inside an object or a list
 * it becomes a string.
 */
function isJson(value: unknown): boolean {
  try {
    return (
      value !== null && typeof value !== "bigint" && toJson(value) !== undefined
    );
  } catch {
    return false;
  }
}
