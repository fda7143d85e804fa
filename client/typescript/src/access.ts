/** The access token of the call that is running. */

import { AsyncLocalStorage } from "node:async_hooks";

import type { Answer } from "./answer.js";

const current = new AsyncLocalStorage<Answer>();

/** The call was allowed, but has no access token. `message` says why. */
export class NoToken extends Error {
  override readonly name = "NoToken";
}

/**
 * Returns the access token of the guarded call that this code runs in, or throws
 * `NoToken`. Send it to its target. Keep it out of the call's result, which the
 * model reads.
 */
export function accessToken(): string {
  const answer = current.getStore();
  if (answer === undefined) throw new NoToken("no guarded call is running");
  return tokenOf(answer);
}

export function tokenOf({ token, token_error }: Answer): string {
  if (token !== undefined) return token;

  const why = token_error ?? "no tool map in the log gives this call one";
  throw new NoToken(`the call has no access token: ${why}`);
}

/** Returns the answer to the guarded call that this code runs in, if any. */
export function currentAnswer(): Answer | undefined {
  return current.getStore();
}

/** Makes a call the current one within `run`, and all that it starts. */
export function running<Result>(answer: Answer, run: () => Result): Result {
  return current.run(answer, run);
}
