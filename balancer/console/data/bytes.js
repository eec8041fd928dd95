// Converts between text and untrusted bytes. Bytes are strings with one character per byte, as
// atob() returns them, so they compare in the order of keys.

const NON_ASCII_OR_CONTROL =
  /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;
// Includes the controls for bidirectional text, and the replacement for invalid UTF-8.
const UNPRINTABLE = /[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\ufffd]/u;
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

const decode = bytes => decoder.decode(Uint8Array.from(bytes, byte => byte.charCodeAt(0)));
const encode = text =>
  Array.from(new TextEncoder().encode(text), code => String.fromCharCode(code)).join("");

export const toHex = byte => byte.charCodeAt(0).toString(16).padStart(2, "0");

// Decodes UTF-8, and writes every invalid or invisible byte as \xNN.
export function escapeBytes(bytes) {
  return bytes.replace(NON_ASCII_OR_CONTROL, sequence => {
    const text = decode(sequence);
    return UNPRINTABLE.test(text) ? sequence.replace(/./gs, byte => `\\x${toHex(byte)}`) : text;
  });
}

// Drops a UTF-8 character whose last bytes are missing.
export const trimPartialCharacter = bytes =>
  bytes.replace(/(?:[\xc2-\xf4]|[\xe0-\xf4][\x80-\xbf]|[\xf0-\xf4][\x80-\xbf]{2})$/, "");

// Like escapeBytes(), but doubles backslashes, and omits the middle of a long key.
export function formatKey(key, maxBytes = 200) {
  const parts = key.length <= maxBytes ? [key] : [
    trimPartialCharacter(key.slice(0, maxBytes / 2)),
    key.slice(-maxBytes / 2).replace(/^[\x80-\xbf]{1,3}/, ""),
  ];
  return parts.map(part => escapeBytes(part.replaceAll("\\", "\\\\"))).join("…");
}

// Returns the key as other programs take it, or formatKey() if it is not printable.
export function copyableKey(key) {
  return escapeBytes(key) === decode(key) ? decode(key) : formatKey(key, Infinity);
}

// Returns the keys that `text` can stand for: itself, and then the inverse of formatKey() if that
// differs.
export function readingsOf(text) {
  const unescaped = encode(text).replace(/\\\\|\\x([0-9a-fA-F]{2})/g,
    (escape, hex) => hex ? String.fromCharCode(parseInt(hex, 16)) : "\\");
  return [...new Set([encode(text), unescaped])];
}

// Guesses from the first bytes whether a value is text. An invalid sequence at the end is allowed,
// because the sample may end within a character.
export function isText(bytes) {
  return !/[\0-\x08\x0e-\x1a]|\ufffd./s.test(decode(bytes.slice(0, 4096)));
}
