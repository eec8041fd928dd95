// Decodes Protocol Buffers messages without their schemas, so the fields have only numbers.

import { isText } from "./bytes.js";

const MAX_DEPTH = 32;
const MAX_VARINT_BYTES = 10;
const KUBERNETES_MAGIC = "k8s\0";

// Returns each field as {number, bytes} or {number, text}, or null if `bytes` is not a message.
function parseFields(bytes) {
  let offset = 0;
  const take = length => bytes.slice(offset, offset += length);
  const varint = () => {
    for (let i = 0, value = 0n; i < MAX_VARINT_BYTES && offset < bytes.length; ++i) {
      const byte = bytes.charCodeAt(offset++);
      value |= BigInt(byte & 0x7f) << BigInt(7 * i);
      if (byte < 0x80) return value;
    }
    offset = Infinity;
    return 0n;
  };
  const fixed = length => [...take(length)].reduceRight(
    (value, byte) => value << 8n | BigInt(byte.charCodeAt(0)), 0n).toString(16);
  const readers = {
    0: () => ({ text: String(BigInt.asIntN(64, varint())) }),
    1: () => ({ text: `0x${fixed(8)}` }),
    2: () => ({ bytes: take(Number(varint())) }),
    5: () => ({ text: `0x${fixed(4)}` }),
  };
  const fields = [];
  while (offset < bytes.length) {
    const tag = Number(varint());
    if (tag < 8 || tag >= 2 ** 32 || !readers[tag & 7]) return null;
    fields.push({ number: tag >>> 3, ...readers[tag & 7]() });
  }
  return offset === bytes.length ? fields : null;
}

// Returns null if `message` is not one. A message often starts with a newline, which is a tag.
function formatMessage(message, depth) {
  if (depth > MAX_DEPTH || (isText(message) && !message.startsWith("\n"))) return null;
  return parseFields(message)?.map(({ number, bytes, text }) => {
    const label = `${"  ".repeat(depth)}${number}:`;
    const nested = text ? null : formatMessage(bytes, depth + 1);
    if (nested !== null) return `${label}\n${nested}`;
    return `${label} ${text ?? `"${bytes.replaceAll("\n", "\\n")}"`}\n`;
  }).join("") ?? null;
}

const findField = (message, ...path) => path.reduce(
  (bytes, number) => parseFields(bytes)?.find(field => field.number === number)?.bytes ?? "",
  message);

// A Kubernetes object is a runtime.Unknown with the type and the object, which begins with an
// ObjectMeta.
const envelopeField = (value, ...path) => findField(value.slice(KUBERNETES_MAGIC.length), ...path);

// Returns the kind, name and version of a Kubernetes object as bytes, or null for any other value.
export function describeObject(value) {
  if (!value.startsWith(KUBERNETES_MAGIC)) return null;
  const field = (...path) => envelopeField(value, ...path);
  const name = [field(2, 1, 3), field(2, 1, 1)].filter(Boolean).join("/");
  return `${field(1, 2)} ${name} (${field(1, 1)})`;
}

// Returns the tree as bytes, or null.
export function formatProtobuf(value) {
  return formatMessage(value.startsWith(KUBERNETES_MAGIC) ? envelopeField(value, 2) : value, 0);
}
