// Requests to the server. They need no signature: the session is a cookie that scripts cannot read.

import { parse, text } from './xml.js';

// Refused is an error response. code is S3's error code, if there is one.
export class Refused extends Error {
  constructor(status, code, message, reason) {
    super(message || code || `HTTP ${status}`);
    this.status = status;
    this.code = code || '';
    this.reason = reason;
  }
}

let signInAgain = null;
export const expired = () => signInAgain && signInAgain();

// onExpired sets the function that asks the user to sign in again when the session has expired. The request is sent again afterwards, so no input is lost.
export function onExpired(fn) { signInAgain = fn; }

export async function call(method, path, { body, headers, signal, open } = {}) {
  for (let lost = 0; ;) {
    let resp;
    try {
      resp = await fetch('api/' + path, { method, body, signal, headers: { 'X-Cairn-Console': '1', ...headers }, credentials: 'same-origin', cache: 'no-store' });
    } catch (err) {
      if (err.name === 'AbortError') throw err;
      if (method === 'GET' && ++lost < 3) { // for example when a laptop changes networks
        await new Promise((go) => setTimeout(go, 300 * lost));
        continue;
      }
      throw new Refused(0, 'Offline', 'Can’t reach the server. Check that it is running and that you are connected.');
    }
    if (resp.status === 401 && !open && signInAgain) {
      await signInAgain();
      continue;
    }
    if (resp.ok) return resp;
    throw await refusal(resp);
  }
}

// refusal returns the error of a response, with the reason that the server gives.
export async function refusal(resp) {
  const body = await resp.text();
  const kind = resp.headers.get('Content-Type') || '';
  if (kind.includes('xml')) {
    const doc = parse(body);
    const detail = text(doc, 'Detail');
    return new Refused(resp.status, text(doc, 'Code'), text(doc, 'Message') + (detail ? ` (${detail})` : ''), text(doc, 'Cause'));
  }
  if (kind.includes('json')) {
    try { return new Refused(resp.status, '', JSON.parse(body).error); } catch { /* not JSON despite its type */ }
  }
  return new Refused(resp.status, resp.headers.get('X-Amz-Error-Code') || '', body.trim().slice(0, 500));
}

// query encodes parameters. Empty values have no equals sign, as S3 expects.
export const query = (params) => Object.entries(params || {}).filter(([, v]) => v !== undefined && v !== null)
  .map(([k, v]) => encodeURIComponent(k) + (v === '' ? '' : '=' + encodeURIComponent(v))).join('&');

// crc32 returns the checksum that S3 requires for documents, in base64.
function crc32(text) {
  let c = ~0;
  for (const b of new TextEncoder().encode(text)) {
    c ^= b;
    for (let i = 0; i < 8; i++) c = c & 1 ? c >>> 1 ^ 0xedb88320 : c >>> 1;
  }
  c = ~c;
  return btoa(String.fromCharCode(c >>> 24 & 255, c >>> 16 & 255, c >>> 8 & 255, c & 255));
}

// s3 sends a request to S3: s3('GET', {bucket, key, ask: {tagging: ''}}). A string as body is a document. With none, it returns null for what does not exist; otherwise browsers log an error.
export async function s3(method, { bucket, key, ask, body, headers, signal, plain, none } = {}) {
  if (typeof body === 'string' || body && body.source !== undefined) {
    body = String(body);
    if (!plain) headers = { 'x-amz-checksum-crc32': crc32(body), ...headers }; // for CompleteMultipartUpload, this header is the checksum of the object
  }
  if (none) headers = { 'X-Cairn-None': '1', ...headers };
  if (headers?.['Cache-Control']) { // the server ignores the browser's own
    const { 'Cache-Control': cache, ...rest } = headers;
    headers = { ...rest, 'X-Cairn-Cache-Control': cache };
  }
  const resp = await call(method, 's3?' + query({ bucket, key, ask: query(ask) || undefined }), { body, headers, signal });
  const nothing = none && resp.headers.get('X-Cairn-None');
  if (nothing === '501') throw new Refused(501, 'NotImplemented', 'This store can’t do that');
  return nothing ? null : resp;
}

export async function s3xml(method, what) {
  const resp = await s3(method, what);
  return resp && parse(await resp.text());
}

export async function iam(Action, params, service) {
  const body = new URLSearchParams({ Action, Version: service === 'sts' ? '2011-06-15' : '2010-05-08', ...params }).toString();
  return parse(await (await call('POST', 'iam' + (service ? '?service=' + service : ''), { body })).text());
}

export const admin = async (method, path, body) => (await call(method, 'admin/v1/' + path, { body })).json();

const cutOff = () => new Refused(0, 'Offline', 'The connection was lost. Try again.');

// stream reads a response of JSON lines as they arrive. A response without its last line is an error.
export async function stream(method, path, fn, { body, signal, whole = true } = {}) {
  const resp = await call(method, path, { body, signal });
  const reader = resp.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '', end = !whole;
  for (;;) {
    const { value, done } = await reader.read().catch((err) => { throw err.name === 'AbortError' ? err : cutOff(); });
    if (done) break;
    const parts = (rest + value).split('\n');
    rest = parts.pop();
    for (const part of parts) {
      if (!part) continue;
      const line = JSON.parse(part);
      if (line.error) throw new Refused(line.expired ? 401 : resp.status, '', line.error);
      if (line.end) end = true; else fn(line);
    }
  }
  if (!end) throw cutOff();
}

// lines is stream for the admin API, whose responses have different last lines.
export const lines = (method, path, fn, options) => stream(method, 'admin/v1/' + path, fn, { whole: false, ...options });

// scan returns the result of a long read of the admin API, which is the field name of its last line.
export async function scan(path, name, { signal, onProgress }) {
  let result;
  await lines('GET', path, (line) => { if (line.progress) onProgress(line.progress); else result = line[name]; }, { signal });
  if (!result) throw cutOff();
  return result;
}

export const fileURL = (bucket, key, { version, show } = {}) => 'api/file?' + query({ bucket, key, version, show });
export const zipURL = (bucket, prefix) => 'api/zip?' + query({ bucket, prefix });
