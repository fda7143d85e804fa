/** One request to the relay, over loopback or a Unix socket. */

import {
  request as overHttp,
  type ClientRequest,
  type IncomingMessage,
  type RequestOptions,
} from "node:http";
import { request as overHttps } from "node:https";
import { text } from "node:stream/consumers";

import type { Said } from "./answer.js";

const UNIX = "unix:";

/** A request. `address` is `http://HOST:PORT` or `unix:PATH`. */
export interface Request {
  readonly address: string;
  readonly token: string | undefined;
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly body?: unknown;
  readonly timeout_s: number;
  readonly signal?: AbortSignal | undefined;
}

/** Sends a request, and returns the status and the object that came back. */
export async function send(of: Request): Promise<[status: number, said: Said]> {
  const body = of.body === undefined ? undefined : toJson(of.body);
  const request = open(of);
  const limit = setTimeout(() => {
    request.destroy(new Error(`nothing came within ${String(of.timeout_s)} s`));
  }, of.timeout_s * 1000);
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request.on("response", resolve);
      request.on("error", reject);
      request.end(body);
    });
    const said: unknown = JSON.parse((await text(response)) || "{}");
    if (typeof said !== "object" || said === null || Array.isArray(said)) {
      throw new Error("no answer of a relay");
    }
    return [response.statusCode ?? 0, said as Said];
  } finally {
    clearTimeout(limit);
  }
}

/**
 * Like `JSON.stringify`, which refuses a `bigint` and drops what is in a `Map`
 * or a `Set`.
 */
export function toJson(value: unknown): string | undefined {
  return JSON.stringify(value, (_, item: unknown): unknown => {
    if (typeof item === "bigint") return item.toString();
    if (item instanceof Map) return Object.fromEntries(item);
    return item instanceof Set ? [...item] : item;
  });
}

function open({
  address,
  token,
  method,
  path,
  signal,
}: Request): ClientRequest {
  const options: RequestOptions = {
    method,
    agent: false,
    headers: {
      "Content-Type": "application/json",
      ...(token && { Authorization: `Bearer ${token}` }),
    },
    ...(signal && { signal }),
  };
  if (address.startsWith(UNIX)) {
    return overHttp({
      ...options,
      socketPath: address.slice(UNIX.length),
      path,
    });
  }
  const url = URL.canParse(path, address) ? new URL(path, address) : undefined;
  if (url?.protocol === "https:") return overHttps(url, options);
  if (url?.protocol === "http:") return overHttp(url, options);
  throw new Error(`"${address}" is neither http://HOST:PORT nor unix:PATH`);
}
