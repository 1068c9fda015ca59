/** Turns what a program submits into bytes, and refuses values whose content would be lost on the way. */

import { Readable } from "node:stream";
import { types } from "node:util";

export type Content = Uint8Array | string | ReadableStream<Uint8Array>;

const ACCEPTED = "a string, a Uint8Array, an ArrayBuffer, a Blob, or a stream of strings or bytes";
const READ_ALREADY = "the body is a stream that has been read already: submit what was read, or a new stream";

/** Programs without types also pass what `fetch` accepts, and anything else. */
export async function toBody(content: unknown): Promise<Uint8Array | ReadableStream<Uint8Array>> {
  if (content instanceof ReadableStream) {
    return content;
  }
  if (["Blob", "File", "FormData", "URLSearchParams"].includes(typeName(content))) {
    return new Response(content as Blob).bytes();
  }
  if (["Number", "BigInt", "Boolean", "String", "URL"].includes(typeName(content))) {
    return Buffer.from(String(content));
  }
  if (!(Symbol.asyncIterator in Object(content))) {
    return toBytes(content, "the body");
  }
  if (Readable.isDisturbed(content as Readable)) {
    throw new TypeError(READ_ALREADY);
  }
  // A copy, because the source may use its buffer again.
  const copy = (part: unknown) => Buffer.from(toBytes(part, "a part of the body"));
  return Buffer.concat(await Array.fromAsync(content as AsyncIterable<unknown>, copy));
}

/** Locks a stream, and returns a function that reads its next part; undefined at its end. */
export function readParts(stream: ReadableStream<unknown>): () => Promise<Uint8Array | undefined> {
  let mayEnd = !Readable.isDisturbed(stream as unknown as Readable);
  const reader = stream.getReader();
  return async () => {
    const { done, value } = await reader.read();
    if (done && !mayEnd) {
      throw new TypeError(READ_ALREADY);
    }
    mayEnd = true;
    return done ? undefined : toBytes(value, "a part of the body");
  };
}

function toBytes(value: unknown, what: string): Uint8Array {
  if (typeof value === "string") {
    return Buffer.from(value);
  }
  if (ArrayBuffer.isView(value)) {
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  }
  if (types.isAnyArrayBuffer(value)) {
    return new Uint8Array(value);
  }
  throw new TypeError(
    `${what} is of the type ${typeName(value)}: submit ${ACCEPTED}; for JSON, use JSON.stringify`,
  );
}

function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
