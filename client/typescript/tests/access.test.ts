/** A guarded function gets the access token of its own call, and nothing else does. */

import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import { guardTools } from "../src/ai.js";
import { accessToken, guarded, NoToken, type Relay } from "../src/index.js";
import { Relay as Double } from "../src/testing.js";

let double: Double;
let options: { session: string; relay: Relay };

beforeEach(async () => {
  double = await Double.start();
  Object.assign(double.tokens, { read: "of-read", write: "of-write" });
  options = { session: "s", relay: double.client() };
});

afterEach(async () => {
  await double.close();
});

async function slow(): Promise<string> {
  await sleep(10);
  return accessToken();
}

async function* twice(): AsyncGenerator<string> {
  yield await slow();
  yield accessToken();
}

async function itemsOf(stream: AsyncIterable<string>): Promise<string[]> {
  const items = [];
  for await (const item of stream) {
    assert.throws(accessToken, NoToken);
    items.push(item);
  }
  return items;
}

await test("concurrent calls have their own tokens", async () => {
  const calls = ["read", "write"].map((tool) => guarded(tool, slow, options)());
  assert.deepEqual(await Promise.all(calls), ["of-read", "of-write"]);
  assert.throws(accessToken, /no guarded call/);
});

await test("a nested call does not get the outer token", async () => {
  const outer = guarded("read", guarded("other", slow, options), options);
  await assert.rejects(outer(), /no tool map/);
});

await test("a generator has the token, and its consumer has not", async () => {
  const stream = await guarded("read", twice, options)();
  assert.deepEqual(await itemsOf(stream), ["of-read", "of-read"]);
});

await test("the tools of the AI SDK get their tokens", async () => {
  type Execute<Result> = (input: object, call: object) => Result;
  const read: Execute<Promise<string>> = slow;
  const write: Execute<AsyncGenerator<string>> = twice;
  const tools = guardTools(
    { read: { execute: read }, write: { execute: write } },
    options,
  );

  assert.equal(await tools.read.execute({}, { toolCallId: "1" }), "of-read");
  const stream = tools.write.execute({}, { toolCallId: "2" });
  assert.deepEqual(await itemsOf(stream), ["of-write", "of-write"]);
});

await test("a permit has the token, and does not print it", async () => {
  const permit = await options.relay.ask("read", {}, { session: "s" });
  assert.equal(permit.accessToken(), "of-read");
  assert.doesNotMatch(
    inspect(permit) + JSON.stringify(permit.answer),
    /of-read/,
  );
  await permit.report();
});
