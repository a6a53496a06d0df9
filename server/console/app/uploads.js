// The uploads of this tab, in a corner of every page.

import { h, fill } from './dom.js';
import { button, say, shown } from './ui.js';
import { bytes, plural, rate, span } from './format.js';
import { expired, query, refusal, Refused, s3, s3xml } from './api.js';
import { all, parse, text, x } from './xml.js';

const filesAtOnce = 3;
const seen = 6; // failed uploads that are listed

const waiting = [];
const active = new Set();
const stopped = []; // failed uploads, and files whose names exist already
const totals = { files: 0, done: 0, bytes: 0, doneBytes: 0 };
const listeners = new Set();
let speed = 0;
let last = { at: 0, sent: 0 };

export function onUploaded(fn) { listeners.add(fn); return () => listeners.delete(fn); }

// add queues files: pairs of a name, which may contain folders, and a File or a function that returns one.
export function add(bucket, prefix, files, { replace }) {
  for (const [name, file] of files) {
    waiting.push({ bucket, key: prefix + name, source: file, replace, sent: 0, waits: '', told: paintSoon });
    totals.files++;
    totals.bytes += file.size || 0;
  }
  pump();
}

function pump() {
  while (active.size < filesAtOnce && waiting.length) run(waiting.shift());
  paint();
}

async function run(u) {
  active.add(u);
  u.stop = new AbortController();
  try {
    if (!u.file) {
      u.file = typeof u.source === 'function' ? await u.source() : u.source;
      if (typeof u.source === 'function') totals.bytes += u.file.size;
    }
    await upload(u, u.stop.signal);
    totals.done++;
    totals.doneBytes += u.file.size;
    for (const fn of listeners) fn(u.bucket, u.key);
  } catch (err) {
    if (err.name === 'AbortError') { totals.files--; totals.bytes -= u.file ? u.file.size : 0; } else { u.error = err.status === 412 ? 'A file with this name already exists' : err.message; u.there = err.status === 412; stopped.push(u); }
  }
  active.delete(u);
  if (!active.size && !waiting.length && !stopped.length && totals.done) {
    say(`${plural(totals.done, 'file')} uploaded, ${bytes(totals.doneBytes)}`);
    Object.assign(totals, { files: 0, done: 0, bytes: 0, doneBytes: 0 });
  }
  pump();
}

function again(list, replace) {
  for (const u of list) {
    stopped.splice(stopped.indexOf(u), 1);
    Object.assign(u, { error: '', there: false, sent: 0, replace: replace || u.replace });
    waiting.push(u);
  }
  pump();
}

function drop(list) {
  for (const u of list) {
    stopped.splice(stopped.indexOf(u), 1);
    totals.files--;
    totals.bytes -= u.file ? u.file.size : 0;
    if (u.file) forget(u);
  }
  pump();
}

function stopAll() {
  totals.files -= waiting.length;
  totals.bytes -= waiting.reduce((s, u) => s + (u.source.size || 0), 0);
  waiting.length = 0;
  for (const u of active) u.stop.abort();
  drop([...stopped]);
}

const box = h('section', { class: 'uploads', hidden: true, aria: { label: 'Uploads' } });
const bar = h('progress', { max: '1', aria: { label: 'Uploaded' } });
const line = h('strong');
const small = h('small', { class: 'quiet' });
const list = h('ul');
const buttons = h('div', { class: 'row' });
box.append(h('div', { class: 'row spread' }, h('div', null, line, h('br'), small), buttons), bar, list);

let soon = 0;
function paintSoon() { soon ||= setTimeout(paint, 200); }

function paint() {
  clearTimeout(soon);
  soon = 0;
  if (!box.isConnected) document.body.append(box);
  const busy = active.size + waiting.length;
  box.hidden = !busy && !stopped.length;
  if (box.hidden) return;
  const sent = totals.doneBytes + [...active].reduce((s, u) => s + u.sent, 0);
  const now = performance.now();
  if (now - last.at > 1000) {
    const fresh = Math.max(0, (sent - last.sent) / (now - last.at) * 1000);
    speed = speed && last.at ? speed * 0.7 + fresh * 0.3 : fresh;
    last = { at: now, sent };
  }
  bar.value = totals.bytes ? Math.min(1, sent / totals.bytes) : 0;
  bar.hidden = !busy;
  fill(line, busy ? `Uploading ${plural(busy, 'file')}` : `${plural(stopped.length, 'file')} not uploaded`);
  const waits = [...active].find((u) => u.waits)?.waits;
  const part = `${bytes(sent)} of ${bytes(totals.bytes)}`;
  const progress = speed > 1000 ? `${part} · ${rate(speed)} · ${span((totals.bytes - sent) / speed)} left` : part;
  fill(small, busy ? waits || progress : '');
  const there = stopped.filter((u) => u.there);
  fill(buttons, there.length > 1 && button('Replace all', () => again(there, true), { small: true }), busy ? button('Stop', stopAll, { small: true }) : button('Close', () => drop([...stopped]), { small: true }));
  fill(list, stopped.slice(0, seen).map((u) => h('li', null, h('span', { class: 'problem' }, shown(u.key), ': ', u.error),
    button(u.there ? 'Replace' : 'Retry', () => again([u], u.there), { small: true }))), stopped.length > seen && h('li', { class: 'quiet' }, `and ${stopped.length - seen} more`));
}

addEventListener('beforeunload', (e) => { if (active.size) e.preventDefault(); });

// dropped returns the files of a drop, including those in folders.
export async function dropped(transfer) {
  const entries = [...transfer.items].map((i) => i.webkitGetAsEntry && i.webkitGetAsEntry()).filter(Boolean);
  if (!entries.length) return [...transfer.files].map((f) => [f.name, f]);
  const files = [];
  const walk = async (entry, path) => {
    if (entry.isFile) { files.push([path + entry.name, () => new Promise((ok, no) => entry.file(ok, no))]); return; }
    const reader = entry.createReader();
    for (;;) { // the browser returns a hundred at a time
      const some = await new Promise((ok, no) => reader.readEntries(ok, no));
      if (!some.length) return;
      for (const e of some) await walk(e, path + entry.name + '/');
    }
  };
  for (const e of entries) await walk(e, '');
  return files;
}

// The upload of one file, in one request or in parts. Parts are not sent again after the connection, the session or the tab was lost.

const MB = 1 << 20;
const large = 32 * MB; // larger files are sent in parts
const partsAtOnce = 4;

// partSize keeps the number of parts below S3's 10,000.
const partSize = (size) => Math.max(16 * MB, Math.ceil(size / 9000 / MB) * MB);

// noteOf is the key under which an unfinished upload is stored, so that it continues when the same file is selected again.
const noteOf = (u) => 'upload:' + JSON.stringify([u.bucket, u.key, u.file.size, u.file.lastModified]);

const pause = (ms, signal) => new Promise((resolve, reject) => {
  const t = setTimeout(done, ms);
  function done() { removeEventListener('online', done); signal.removeEventListener('abort', stop); resolve(); }
  function stop() { clearTimeout(t); removeEventListener('online', done); reject(new DOMException('stopped', 'AbortError')); }
  addEventListener('online', done, { once: true });
  signal.addEventListener('abort', stop, { once: true });
});

// put sends bytes once. It uses XMLHttpRequest, because fetch does not report progress.
function put(url, blob, headers, signal, progress) {
  return new Promise((resolve, reject) => {
    const r = new XMLHttpRequest();
    r.open('PUT', url);
    r.setRequestHeader('X-Cairn-Console', '1');
    for (const [name, value] of Object.entries(headers)) r.setRequestHeader(name, value);
    r.upload.onprogress = (e) => progress(e.loaded);
    const stop = () => r.abort();
    signal.addEventListener('abort', stop, { once: true });
    r.onloadend = () => {
      signal.removeEventListener('abort', stop);
      if (signal.aborted) reject(new DOMException('stopped', 'AbortError'));
      else if (r.status >= 200 && r.status < 300) resolve(r);
      else if (r.status === 0) reject(new Refused(0, 'Offline', 'The connection was lost'));
      else refusal(new Response(r.responseText, { status: r.status, headers: { 'Content-Type': r.getResponseHeader('Content-Type') } })).then(reject);
    };
    r.send(blob);
  });
}

// patient retries temporary errors, with pauses of up to 30 seconds. It waits for the connection forever, and for the store for about two minutes.
async function patient(u, signal, send) {
  for (let wait = 500, refused = 0; ; wait = Math.min(wait * 2, 30000)) {
    try {
      const r = await send();
      u.waits = '';
      return r;
    } catch (err) {
      if (err.status === 401) { await expired(); continue; }
      if (err.name === 'AbortError' || err.status && (![408, 429, 500, 502, 503, 504].includes(err.status) || ++refused > 9)) throw err;
      u.again = true;
      u.waits = err.status ? `Retrying: ${err.message}` : 'Waiting for the connection';
      u.told();
      await pause(wait, signal);
    }
  }
}

const url = (u, ask) => 'api/s3?' + query({ bucket: u.bucket, key: u.key, ask: query(ask) || undefined });

// upload sends a file. u has bucket, key, file and replace; sent, waits and told() report the progress.
async function upload(u, signal) {
  const type = u.file.type || 'application/octet-stream';
  const guard = u.replace ? {} : { 'If-None-Match': '*' };
  if (u.file.size < large) {
    await patient(u, signal, () => { u.sent = 0; return put(url(u), u.file, { 'Content-Type': type, ...guard }, signal, (n) => { u.sent = n; u.told(); }); }).catch((err) => ours(u, err));
    return;
  }
  const note = noteOf(u);
  let id = localStorage.getItem(note);
  let done = id ? await sentParts(u, id) : null;
  if (!done) {
    const doc = parse(await (await patient(u, signal, () => s3('POST', { bucket: u.bucket, key: u.key, ask: { uploads: '' }, headers: { 'Content-Type': type }, signal }))).text());
    id = text(doc, 'UploadId');
    localStorage.setItem(note, id);
    done = new Map();
  }
  await sendParts(u, id, done, signal);
  const parts = [...done].sort((a, b) => a[0] - b[0]).map(([n, p]) => x('Part', x('PartNumber', n), x('ETag', p.tag)));
  await patient(u, signal, () => s3('POST', { bucket: u.bucket, key: u.key, ask: { uploadId: id }, body: x('CompleteMultipartUpload', parts), headers: guard, signal, plain: true }).then(complete));
  localStorage.removeItem(note);
}

// ours accepts an existing object if it is this file, from an attempt whose response was lost.
async function ours(u, err) {
  if (err.status === 412 && u.again) {
    const there = await s3('HEAD', { bucket: u.bucket, key: u.key });
    if (Number(there.headers.get('Content-Length')) === u.file.size && Date.now() - new Date(there.headers.get('Last-Modified')) < 600000) return;
  }
  throw err;
}

// complete reads the response, whose body can contain an error despite its status.
async function complete(resp) {
  const doc = parse(await resp.text());
  if (doc.documentElement.localName === 'Error') throw new Refused(500, text(doc, 'Code'), text(doc, 'Message'));
}

async function sendParts(u, id, done, signal) {
  const size = partSize(u.file.size);
  const number = Math.ceil(u.file.size / size);
  for (const [n, p] of done) if (n > number || p.size !== Math.min(size, u.file.size - (n - 1) * size)) done.delete(n); // from an upload with another part size
  const under = new Map();
  const told = () => { u.sent = [...done.values()].reduce((s, p) => s + p.size, 0) + [...under.values()].reduce((s, n) => s + n, 0); u.told(); };
  let next = 1;
  const lane = async () => {
    while (next <= number) {
      const n = next++;
      if (done.has(n)) continue;
      const piece = u.file.slice((n - 1) * size, n * size);
      const r = await patient(u, signal, () => { under.set(n, 0); return put(url(u, { partNumber: n, uploadId: id }), piece, {}, signal, (b) => { under.set(n, b); told(); }); });
      under.delete(n);
      done.set(n, { size: piece.size, tag: r.getResponseHeader('ETag') });
      told();
    }
  };
  told();
  await Promise.all(Array.from({ length: partsAtOnce }, lane));
}

// sentParts returns the parts that the store has of an earlier upload, or null if the upload no longer exists.
async function sentParts(u, id) {
  const done = new Map();
  try {
    for (let marker = ''; ;) {
      const doc = await s3xml('GET', { bucket: u.bucket, key: u.key, ask: { uploadId: id, 'part-number-marker': marker || undefined } });
      for (const p of all(doc, 'Part')) done.set(Number(text(p, 'PartNumber')), { size: Number(text(p, 'Size')), tag: text(p, 'ETag') });
      if (text(doc, 'IsTruncated') !== 'true') return done;
      marker = text(doc, 'NextPartNumberMarker');
    }
  } catch (err) {
    if (err.status === 404) return null;
    throw err;
  }
}

// forget aborts an upload in parts, so that its parts use no space.
async function forget(u) {
  const id = localStorage.getItem(noteOf(u));
  if (!id) return;
  localStorage.removeItem(noteOf(u));
  await s3('DELETE', { bucket: u.bucket, key: u.key, ask: { uploadId: id } }).catch(() => {}); // a lifecycle rule can remove the rest
}
