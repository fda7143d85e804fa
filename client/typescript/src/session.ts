/**
 * The block around an agent's run, and which context a call has. Each
 * asynchronous flow has its own.
 */

import { AsyncLocalStorage } from "node:async_hooks";

import { Context, type SessionOptions } from "./context.js";

export type { SessionOptions };

const current = new AsyncLocalStorage<Context>();
/** The prompt of a `withPrompt` that is outside any session. */
const outerPrompt = new AsyncLocalStorage<string>();

/**
 * Sets the context of every call and event within `run`, and within all that it
 * starts. Returns what `run` returns.
 *
 * A nested session is a sub-agent: its parent is the enclosing session, from
 * which it inherits all but the prompt.
 */
export function session<Result>(
  id: string,
  options: SessionOptions,
  run: () => Result,
): Result {
  if (typeof id !== "string" || typeof run !== "function")
    throw new TypeError("`session` takes a string, options and a function");
  for (const [name, value] of Object.entries({ id, ...options })) {
    if (value === "" && name !== "parent" && name !== "prompt")
      throw new TypeError(`the session's ${name} is empty`);
  }
  if (options.parent === id)
    throw new TypeError(`the session "${id}" cannot be its own parent`);

  return current.run(
    derive(id, { ...options, prompt: options.prompt ?? defaultPrompt() }),
    run,
  );
}

/**
 * Sets only the prompt: of the current session, or else of the calls and
 * sessions within `run`. Returns what `run` returns.
 */
export function withPrompt<Result>(prompt: string, run: () => Result): Result {
  const context = current.getStore();
  return context
    ? session(context.id, { prompt }, run)
    : outerPrompt.run(prompt, run);
}

/**
 * Returns the prompt of `withPrompt`. Within a session there is none: the
 * outermost session has taken it.
 */
export function defaultPrompt(): string | undefined {
  return current.getStore() ? undefined : outerPrompt.getStore();
}

/**
 * Returns a function that runs in the current session, whoever calls it: for
 * queues and event emitters that runs share.
 */
export function carry<Given extends unknown[], Result>(
  call: (...given: Given) => Result,
): (...given: Given) => Result {
  const context = current.getStore();
  if (!context)
    throw new TypeError(
      "there is no session to carry: call `carry` within `session`",
    );
  return function (this: unknown, ...given) {
    return current.run(context, () => call.apply(this, given));
  };
}

/** Returns the context of a request. `id` and `given` are its options. */
export function resolve(
  id: string | undefined,
  given: SessionOptions,
): Context {
  const enclosing = current.getStore();
  if (id === undefined) {
    if (enclosing) return enclosing.updated(given);
    throw new TypeError(
      "this call has no session: make it within `session`, wrap its function in `carry`, or set the option `session`",
    );
  }
  if (enclosing && given.parent === undefined && !enclosing.find(id)) {
    throw new TypeError(
      `this call names the session "${id}" within "${enclosing.id}": omit the option, or open a nested session`,
    );
  }
  return derive(id, given);
}

/**
 * Returns the context of a session that is named within the current one, if
 * there is one.
 */
function derive(id: string, given: SessionOptions): Context {
  const enclosing = current.getStore();
  const same = enclosing?.find(id);
  if (same) return same.updated(given);
  return (
    enclosing?.find(given.parent ?? enclosing.id)?.child(id, given) ??
    new Context(id, given)
  );
}
