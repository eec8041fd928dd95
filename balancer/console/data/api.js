// Calls the JSON gateway with the viewer's token, which exists only in this module.
//
// In a response, 64-bit integers are strings, bytes are base64, and zero values are absent.

import { formatBytes } from "../format.js";

const MAX_RESPONSE_BYTES = 32_000_000;
export const PERMISSION_DENIED = 7;
export const OUT_OF_RANGE = 11;
const UNAUTHENTICATED = 16;
// These errors also require a new login, although etcd's API reports them as invalid arguments.
const LOGIN_ERRORS = [
  "etcdserver: user name is empty", "etcdserver: revision of auth store is old",
];

let token = null;

async function readBody(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  while (text.length <= MAX_RESPONSE_BYTES) {
    const { done, value } = await reader.read();
    if (done) return text;
    text += value;
  }
  await reader.cancel();
  throw new Error(`the response exceeds ${formatBytes(MAX_RESPONSE_BYTES)}; use synodctl`);
}

// Throws an error for the viewer if the call fails, with the gRPC status in `code` if there is one.
// If the viewer must log in again, also sends the event "login-expired" to the document.
export async function call(path, request = {}, { signal, shard, timeoutSeconds = 60 } = {}) {
  const headers = { "grpc-timeout": `${timeoutSeconds}S` };
  if (token) headers.authorization = token;
  if (shard) headers["synod-shard"] = shard;
  // The server's error names the cause, so the local timeout is longer.
  const timeout = AbortSignal.timeout(1000 * (timeoutSeconds + 2));
  const response = await fetch(`v3/${path}`, {
    method: "POST", headers, body: JSON.stringify(request), cache: "no-store", redirect: "error",
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
  }).catch(() => { throw new Error("no response from the balancer"); });
  const text = await readBody(response);
  if (response.ok) return JSON.parse(text);
  const isJson = response.headers.get("content-type") === "application/json";
  const { code, message } = isJson ? JSON.parse(text) : { message: text.slice(0, 200) };
  if (code === UNAUTHENTICATED || LOGIN_ERRORS.includes(message)) {
    document.dispatchEvent(new Event("login-expired"));
  }
  throw Object.assign(new Error(message), { code });
}

// Returns true if the user has the root role.
export async function logIn(name, password) {
  ({ token } = await call("auth/authenticate", { name, password }));
  const { roles = [] } = await call("auth/user/get", { name });
  return roles.includes("root");
}

export function logOut() {
  token = null;
}
