/**
 * Reports the outcome of a generator when it ends, with the items that it
 * yielded as its result.
 */

import { running } from "./access.js";
import { failure, type Permit } from "./permit.js";

const ITEMS_MAX = 10_000;

type AnyGenerator =
  | Generator<unknown, unknown, unknown>
  | AsyncGenerator<unknown, unknown, unknown>;

export function isGenerator(value: unknown): value is AnyGenerator {
  return ["[object Generator]", "[object AsyncGenerator]"].includes(
    Object.prototype.toString.call(value),
  );
}

/**
 * Returns the generator, which now reports its end. An asynchronous one waits
 * for that report. A synchronous one cannot, but the session's next verdict does.
 */
export function reporting<Given extends AnyGenerator>(
  permit: Permit,
  generator: Given,
): Given {
  const result: unknown[] = [];
  let count = 0;
  const outcome = (): object => ({
    result,
    ...(count > ITEMS_MAX && { records: count }),
  });

  const onError = async (error: unknown): Promise<boolean> => {
    const [status, more] = failure(error);
    return permit.report(status, { ...more, ...outcome() });
  };

  const onStep = async (
    method: string,
    { done, value }: IteratorResult<unknown, unknown>,
  ): Promise<unknown> => {
    // A consumer that stops early has read what it got, and a cancelled call
    // would not count as a read.
    if (done)
      return method === "return" && count === 0
        ? permit.report("cancelled")
        : permit.report("succeeded", outcome());
    count += 1;
    return count <= ITEMS_MAX && result.push(value);
  };

  for (const method of ["next", "return", "throw"] as const) {
    const original = (generator[method] as (sent: unknown) => unknown).bind(
      generator,
    );
    const step = (sent: unknown): unknown =>
      running(permit.answer, () => original(sent));
    const synchronous = (sent: unknown): unknown => {
      try {
        const next = step(sent) as IteratorResult<unknown>;
        void onStep(method, next);
        return next;
      } catch (error) {
        void onError(error);
        throw error;
      }
    };
    const asynchronous = async (sent: unknown): Promise<unknown> => {
      try {
        const next = (await step(sent)) as IteratorResult<unknown>;
        await onStep(method, next);
        return next;
      } catch (error) {
        await onError(error);
        throw error;
      }
    };

    Object.defineProperty(generator, method, {
      value: Symbol.asyncIterator in generator ? asynchronous : synchronous,
      configurable: true,
    });
  }
  return generator;
}
