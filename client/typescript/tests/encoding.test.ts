/** What an approval binds of a call's arguments. */

import assert from "node:assert/strict";
import { Socket } from "node:net";
import { afterEach, beforeEach, test } from "node:test";
import { runInNewContext } from "node:vm";

import { guardTools } from "../src/ai.js";
import { EncodedArguments, ParameterList } from "../src/encoding.js";
import { guarded } from "../src/index.js";
import { Relay as Double } from "../src/testing.js";

class Order {
  constructor(readonly value: unknown) {}
}

class Secretive {
  readonly #value = 1;

  toJSON(): number {
    return this.#value;
  }
}

/**
 * Each makes a new value that differs from those of all others, although many
 * look the same as JSON.
 */
const LEAVES: (() => unknown)[] = [
  ...[
    null,
    undefined,
    true,
    1,
    1n,
    "1",
    0,
    -0,
    NaN,
    "NaN",
    Infinity,
    "\udc80",
    "\udc81",
    "\ufffd",
    Symbol.for("1"),
  ].map((value) => () => value),
  ...["amount=10", "amount=99000"].flatMap((text) => [
    () => text,
    () => new URLSearchParams(text),
  ]),
  ...[0, NaN].map((time) => () => new Date(time)),
  ...["", "i"].map((flags) => () => new RegExp("^test-", flags)),
  ...[1, 2].flatMap((byte) => [
    () => Buffer.of(byte),
    () => Uint8Array.of(byte),
    () => Int8Array.of(byte),
    () => Uint8Array.of(byte).buffer,
  ]),
  ...[[1], ["1"], [1, "1"], ["1", 1]].map(
    (keys) => () => new Map(keys.map((key) => [key, 0])),
  ),
  () => new Date(0).toISOString(),
  () => new URL("https://crm.example/"),
  () => "https://crm.example/",
  () => ({}),
  () => [],
  () => new Array<unknown>(1),
];

const WRAPPERS: ((value: unknown) => unknown)[] = [
  (value) => [value],
  (value) => ({ value }),
  (value) => ({ $0: 1, $1: value }),
  (value) => new Set([{ item: value }]),
  (value) => new Map([["value", value]]),
  (value) => new Map([[{ value }, 1]]),
  (value) => new Order(value),
  (value) => Object.assign([], { value }),
  (value) => Object.assign(new Date(0), { value }),
  (value) => Object.defineProperty({}, "value", { value }),
  (value) => ({ [Symbol.for("value")]: value }),
  (value) => {
    const row = { value, owner: {} };
    return Object.assign(row, { owner: { row } });
  },
  (value) => {
    const owner = {};
    return { value, owner: Object.assign(owner, { row: owner }) };
  },
];

const CALLS: ((value: unknown) => unknown[])[] = [
  (value) => [value],
  (value) => [1, value],
  (value) => [{ $1: 1 }, value],
  (value) => [1, 2, value],
];

/** A linear congruential generator: returns integers below a bound. */
function seeded(seed: number): (bound: number) => number {
  let state = seed;
  return (bound) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}

function encode(...values: unknown[]): EncodedArguments {
  return new EncodedArguments(new ParameterList(values), {});
}

/** The relay reads half a surrogate pair as U+FFFD. */
function onTheWire(encoded: EncodedArguments): string {
  return JSON.stringify(encoded.members()).replaceAll(
    /\\ud[89a-f]../g,
    "\ufffd",
  );
}

let relay: Double;

beforeEach(async () => {
  relay = await Double.start({ pay: "require_approval" });
});

afterEach(async () => {
  await relay.close();
});

test("calls have the same encoding only if they are equal", () => {
  const random = seeded(1);
  const seen = new Map<string, string>();

  for (let round = 0; round < 4000; round += 1) {
    const [call, leaf] = [random(CALLS.length), random(LEAVES.length)];
    const wrappers = Array.from({ length: random(4) }, () =>
      random(WRAPPERS.length),
    );
    const recipe = JSON.stringify([call, leaf, wrappers]);
    const build = (): EncodedArguments =>
      encode(
        ...(CALLS[call]?.(
          wrappers.reduce(
            (value, next) => WRAPPERS[next]?.(value),
            LEAVES[leaf]?.(),
          ),
        ) ?? []),
      );

    const encoded = build();
    assert.deepEqual(encoded.incomplete, [], recipe);
    assert.equal(onTheWire(build()), onTheWire(encoded), recipe);
    assert.equal(seen.get(onTheWire(encoded)) ?? recipe, recipe);
    seen.set(onTheWire(encoded), recipe);
  }
});

test("plain JSON is sent unchanged, even from another realm", () => {
  const random = seeded(2);
  const text = (depth: number): string => {
    const items = (): string[] =>
      Array.from({ length: random(4) }, () => text(depth - 1));
    const kind = depth === 0 ? 0 : random(3);
    if (kind === 0)
      return (
        ["true", "0.1", "-7", '"é🤔"', '"[cycle]"', "[null]"][random(6)] ?? ""
      );
    return kind === 1
      ? `[${items().join()}]`
      : `{${items()
          .map(
            (item, index) =>
              `"${["__proto__", "$1", "toJSON"][index] ?? ""}":${item}`,
          )
          .join()}}`;
  };

  for (let round = 0; round < 200; round += 1) {
    const given = text(3);
    // Its digest distinguishes it from a call without parameters.
    if (given === "{}") continue;
    const value: unknown =
      round % 10 === 0
        ? runInNewContext("JSON.parse(given)", { given })
        : JSON.parse(given);
    assert.equal(onTheWire(encode(value)), `{"arguments":${given}}`);
  }
});

test("an unreadable value makes its argument incomplete at any depth", () => {
  const getter = Object.defineProperty({}, "amount", {
    get: () => 1,
    enumerable: true,
  });
  const opaque = [
    new Socket(),
    new Secretive(),
    new (class extends Map {})(),
    new WeakMap(),
    new Proxy({}, {}),
    getter,
    () => 1,
    Symbol("own"),
  ];

  for (const value of opaque) {
    for (const wrap of WRAPPERS)
      assert.deepEqual(
        encode({ amount: 1, db: wrap(value) }, wrap(value)).incomplete,
        ["db", "$1"],
      );
  }
});

test("rules and approvers see every parameter", async () => {
  const send = guarded("send", (...given: unknown[]) => given.length, {
    session: "run-1",
    relay: relay.client(),
  });
  const row = { id: 7, rows: [] as unknown[] };
  row.rows.push(row);

  await send("customer-7", 10);
  await send(
    { body: new URLSearchParams("amount=10"), name: /^test-/, row },
    new Socket(),
  );

  assert.deepEqual(
    relay.questions.map((question) => question.arguments),
    [
      { $0: "customer-7", $1: 10 },
      {
        body: "amount=10",
        name: "/^test-/",
        row: { id: 7, rows: ["[cycle]"] },
        $1: "[Socket]",
      },
    ],
  );
});

test("a call with a connection runs only if it needs no approval", async () => {
  const options = { session: "run-1", relay: relay.client(), wait_s: 600 };
  const run = (input: object): object => input;

  await guarded("read", run, options)({ db: new Socket() });
  await assert.rejects(guarded("pay", run, options)({ db: new Socket() }), {
    name: "ApprovalNeeded",
    message: /`db` cannot be encoded/,
  });

  assert.deepEqual(
    relay.questions.map((question) => question.arguments_incomplete),
    [true, true],
  );
});

test("a parameter can be excluded or encoded", async () => {
  const options = {
    session: "run-1",
    relay: relay.client(),
    exclude: ["db", "$1"],
    encode: { price: (price: Secretive) => price.toJSON() },
  };
  const execute = (...given: unknown[]): number => given.length;
  const input = { db: new Socket(), price: new Secretive() };

  await guarded("read", execute, options)(input, new Socket());
  await Promise.resolve(
    guardTools({ read: { execute } }, options).read.execute(input, {
      toolCallId: "call-1",
    }),
  );

  const sent = relay.questions.map((question) => [
    question.arguments,
    question.arguments_digest,
    question.arguments_incomplete,
  ]);
  assert.deepEqual(sent, Array(2).fill([{ price: 1 }, undefined, undefined]));
});

test("a call does not run if an argument changes during the wait", async () => {
  const order = { amount: 10 };
  const verdicts = ["require_approval", "allow"];
  const approve = (): string | undefined => {
    order.amount = 99000;
    return verdicts.shift();
  };
  Object.defineProperty(relay.verdicts, "pay", { get: approve });

  await assert.rejects(
    relay.client().ask("pay", { order }, { session: "run-1", wait_s: 600 }),
    { message: /`order` changed/ },
  );
  assert.deepEqual([...relay.outcomes.values()], [{ status: "cancelled" }]);
});

test("a member with the name of a position is bound", () => {
  assert.notEqual(
    onTheWire(encode({ $1: 10 }, 1)),
    onTheWire(encode({ $1: 99000 }, 1)),
  );
});

test("a call without parameters differs from one with an empty object", () => {
  assert.notEqual(onTheWire(encode()), onTheWire(encode({})));
});

test("a large further parameter is sent as a label, and is bound", () => {
  const large: ((last: number) => unknown)[] = [
    (last) => Buffer.alloc(2e6).fill(last, 2e6 - 1),
    (last) => "x".repeat(2e6) + String(last),
    (last) =>
      Array.from({ length: 400 }, (_, id) => ({
        id,
        text: "x".repeat(1000),
        last,
      })),
  ];

  for (const make of large) {
    const [one, again, other] = [1, 1, 2].map((last) =>
      onTheWire(encode({ name: "a" }, make(last))),
    );
    assert.ok(one !== undefined && one.length < 200, one?.slice(0, 200));
    assert.equal(one, again);
    assert.notEqual(one, other);
  }
});

test("large binary data in the first parameter is sent as a label", () => {
  const { arguments: sent } = encode({
    file: Buffer.alloc(2e6),
    head: Buffer.of(1),
  }).members() as { arguments: unknown };

  assert.deepEqual(sent, {
    file: "[Buffer]",
    head: { type: "Buffer", data: [1] },
  });
});

test("credentials and nested members of further parameters are not sent", () => {
  const client = {
    amount: 10,
    auth: ["app", "hunter2"],
    apiKey: "hunter2",
    _own: "hunter2",
    inner: { a: "hunter2" },
    url: "db://app:hunter2@db",
  };

  const sent = onTheWire(
    encode(
      { form: new URLSearchParams("amount=5&client_secret=hunter2") },
      client,
      new Order(client),
    ),
  );

  assert.match(sent, /"amount":10/);
  assert.match(sent, /amount=5/);
  assert.doesNotMatch(sent, /hunter2/);
});

test("no error escapes from reading a value", () => {
  const fail = (): never => {
    throw new Error("unreadable");
  };
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();

  for (const value of [
    revoked.proxy,
    { toJSON: fail },
    Object.defineProperty({}, "amount", { get: fail, enumerable: true }),
  ]) {
    assert.deepEqual(encode({ amount: 1, db: value }, value).incomplete, [
      "db",
      "$1",
    ]);
    assert.deepEqual(encode(value, 1).incomplete, ["$0"]);
  }
});

test("objects that all refer to each other are encoded", () => {
  const graph = (last: number): EncodedArguments => {
    const rows = Array.from({ length: 12 }, (_, id) => ({
      id: id === 11 ? last : id,
      peers: [] as unknown[],
    }));
    for (const row of rows) row.peers.push(...rows);
    return encode({ row: rows[0] });
  };

  assert.deepEqual(graph(10).incomplete, []);
  assert.notEqual(onTheWire(graph(10)), onTheWire(graph(99000)));
});

test("only a value that needs a digest can be too large for one", () => {
  const rows = new Array<number>(50_001).fill(0);

  assert.deepEqual(
    encode({ rows, set: new Set([rows]) }, rows.slice(0, 5_001)).incomplete,
    ["set", "$1"],
  );
});

test("binary data with a property of its own is incomplete", () => {
  assert.deepEqual(
    encode({ file: Object.assign(Buffer.of(1), { path: "a" }) }).incomplete,
    ["file"],
  );
});
