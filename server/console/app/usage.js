// Storage usage by bucket, and within a bucket by folder and by age.

import { h, fill, icon } from './dom.js';
import { lines, query, s3, s3xml, stream } from './api.js';
import { all, decode, text } from './xml.js';
import { ask, button, card, heading, oops, remark, say, shown, table as plainTable, titled } from './ui.js';
import { ago, bytes, count, incomplete, percent, plural } from './format.js';
import { link } from './route.js';
import { bucketTotals, emptyBucket, emptyPermission } from './empty.js';
import { can, offer } from './rights.js';

export const page = (at) => (at.name ? bucketUsage(at.name, at.params.p || '') : storeUsage());

// share is a bar that shows a part of a whole.
const share = (part, whole) => h('span', { class: 'share', aria: { hidden: 'true' } }, h('span', { style: { width: Math.max(part ? 1 : 0, 100 * part / (whole || 1)) + '%' } }));

const table = (label, first, rows) => h('table', { class: 'list usage', aria: { label } }, h('thead', null, h('tr', null, h('th', { scope: 'col' }, first), h('th', { scope: 'col', class: 'num' }, 'Size'),
  h('th', { scope: 'col', class: 'num wide-only' }, 'Files'), h('th', { scope: 'col', class: 'num wide-only' }, 'Previous versions'))), h('tbody', null, rows));

const row = (name, size, whole, files, previous) => h('tr', null, h('th', { scope: 'row' }, name, share(size, whole)), h('td', { class: 'num' }, bytes(size), h('small', { class: 'quiet wide-only' }, ' ' + percent(whole ? size / whole : 0))),
  h('td', { class: 'num wide-only' }, files), h('td', { class: 'num wide-only' }, previous));

// byClass shows the space of each storage class. all may have several entries for a class.
function byClass(all) {
  const sums = new Map();
  for (const c of all) {
    const sum = sums.get(c.class) || { size: 0, drives: 0, saved: 0, estimated: 0 };
    sum.size += c.bytes + c.upload_bytes + (c.history_bytes || 0);
    sum.drives += c.drive_bytes;
    sum.saved += c.saved_bytes;
    sum.estimated += c.estimated_bytes;
    if (sum.size > 0) sums.set(c.class, sum);
  }
  const estimated = all.reduce((n, c) => n + c.estimated_bytes, 0);
  const rows = [...sums].sort((a, b) => b[1].size - a[1].size).map(([name, s]) => {
    const [mark, part] = [s.estimated > 0 ? '~' : '', s.saved / (s.drives + s.saved || 1)];
    const saved = Math.abs(part) >= 0.005 ? `${mark}${bytes(s.saved)} (${percent(part)})` : '–';
    const cells = [h('strong', null, name), bytes(s.size), mark + bytes(s.drives), saved];
    return cells.map((c) => h('span', { style: { 'white-space': 'nowrap' } }, c));
  });
  return rows.length > 0 && card('By storage class', plainTable('Storage usage by class', ['Class', 'Size', 'On drives', 'Saved'], rows),
    h('p', { class: 'help' }, 'The space on drives includes parity and compression. Savings compare it with STANDARD.',
      estimated > 0 && ` Figures with ~ include an estimate for ${bytes(estimated)} of incomplete uploads or data of earlier releases.`));
}

// storeUsage lists the buckets with their sizes. These come from counters, so no objects are listed.
async function storeUsage() {
  const [found, classes] = [[], []];
  const take = (line) => {
    if (!line.bucket || line.bucket.deleted) return;
    const sum = { name: line.bucket.bucket, objects: 0, versions: 0, bytes: 0, uploads: 0, uploadBytes: 0, history: 0 };
    for (const c of line.bucket.classes) { sum.objects += c.objects; sum.versions += c.versions; sum.bytes += c.bytes + c.upload_bytes + (c.history_bytes || 0); sum.history += c.history_bytes || 0; sum.uploads += c.uploads; sum.uploadBytes += c.upload_bytes; }
    found.push(sum);
    classes.push(...line.bucket.classes);
  };
  try {
    await lines('GET', 'usage', take);
  } catch (err) {
    if (err.status !== 403) throw err;
    const names = all(await s3xml('GET', {}), 'Buckets/Bucket').map((b) => text(b, 'Name')).slice(0, 100);
    for (const name of names) await lines('GET', 'usage?' + query({ bucket: name }), take).catch(() => found.push({ name, bytes: null }));
  }
  found.sort((a, b) => b.bytes - a.bytes || (a.name < b.name ? -1 : 1));
  const whole = found.reduce((n, b) => n + b.bytes, 0);
  return h('div', { class: 'page' }, heading('Storage usage', remark(`${plural(found.length, 'bucket')} · ${bytes(whole)}, including previous versions, history and incomplete uploads`)),
    byClass(classes),
    found.length > 0 && table('Storage usage by bucket', 'Bucket', found.slice(0, 1000).map((b) => row([h('a', { class: 'with-icon', href: link('usage', b.name) }, icon('bucket'), shown(b.name)),
      b.history > 0 && h('small', { class: 'remark' }, `including ${bytes(b.history)} in history`),
      b.uploads > 0 && h('small', { class: 'remark' }, `including ${incomplete(b.uploads, b.uploadBytes)}`)], b.bytes, whole, b.bytes === null ? '–' : count(b.objects), b.bytes === null ? '–' : count(b.versions)))));
}

const ages = { 30: 'Up to 1 month', 180: '1 to 6 months', 365: '6 to 12 months', 0: 'Over 1 year' };

const previous = (part) => (part.previous ? `${count(part.previous)} (${bytes(part.previous_bytes)})` : '0');

async function bucketUsage(bucket, prefix) {
  const [note, unfinished, uploads] = [h('span'), h('span'), h('div', { class: 'below' })];
  const reload = () => dispatchEvent(new HashChangeEvent('hashchange'));
  const parts = h('div');
  const stop = new AbortController();
  const halt = button('Stop', () => stop.abort(), { small: true });
  const up = prefix.split('/').slice(0, -2).join('/');
  const el = h('div', { class: 'page' }, offer(h('p', { class: 'up' }, h('a', { href: prefix ? link('usage', bucket, up && { p: up + '/' }) : link('usage') }, icon('back'), prefix ? 'Parent folder' : 'All buckets')),
    ...(prefix ? ['s3:ListBucket', { bucket, prefix: up && up + '/' }] : ['cairn:GetUsage'])),
    heading(shown(bucket + (prefix && '/' + prefix)), remark(note, unfinished), h('div', { class: 'row' }, halt, h('a', { class: 'button', href: link('b', bucket, prefix && { p: prefix }) }, 'Show files'),
      !prefix && offer(button('Empty bucket…', () => emptyBucket(bucket, reload), { icon: 'trash' }), emptyPermission(bucket)))), parts, uploads);
  const draw = (l) => {
    if (!el.isConnected && drawn) { stop.abort(); return; }
    drawn = el.isConnected;
    const whole = l.total.bytes + l.total.previous_bytes;
    const files = `${bytes(whole)} in ${plural(l.total.objects, 'file')}`;
    const found = l.total.previous ? `${files}, of which ${bytes(l.total.previous_bytes)} in ${plural(l.total.previous, 'previous version')}` : files;
    fill(note, l.at ? `${found} so far` : found);
    fill(parts, table('Storage usage by folder', 'Folder', l.folders.map((f) => row(f.name === '' ? 'Files in this folder' : f.name === '…' ? 'Other folders' : h('a', { class: 'with-icon', href: link('usage', bucket, { p: prefix + f.name }) }, icon('folder'), shown(f.name.slice(0, -1) || '/')),
      f.bytes + f.previous_bytes, whole, count(f.objects), previous(f)))), l.others > 0 && h('p', { class: 'help' }, plural(l.others, 'smaller folder is not listed.', 'smaller folders are not listed.')),
    h('h2', { class: 'apart' }, 'By age'), table('Storage usage by age', 'Last changed', l.ages.map((a) => row(ages[a.name], a.bytes + a.previous_bytes, whole, count(a.objects), previous(a)))));
  };
  let drawn = false;
  if (!prefix) bucketTotals(bucket).then((sum) => fill(unfinished, sum?.uploads > 0 && `, plus ${incomplete(sum.uploads, sum.uploadBytes)}`), oops);
  showIncomplete(uploads, bucket, prefix, reload, stop.signal).catch(oops);
  fill(note, 'Calculating…');
  stream('GET', 'usage?' + query({ bucket, prefix }), draw, { signal: stop.signal }).catch((err) => { if (err.name !== 'AbortError') { fill(note, h('span', { class: 'problem' }, err.message)); if (err.status === 0) oops(err); } }).finally(() => halt.remove());
  return el;
}

// Incomplete multipart uploads: they take up space, but no list of files shows them.

const listedMax = 50; // the size of each takes a request

async function sizeOf(at, uploadId, signal) {
  let sum = 0;
  for (let marker = '0'; marker;) {
    const doc = await s3xml('GET', { ...at, signal, none: true, ask: { uploadId, 'part-number-marker': marker } });
    if (!doc) return null; // it has ended meanwhile
    sum += all(doc, 'Part').reduce((n, p) => n + Number(text(p, 'Size')), 0);
    marker = text(doc, 'IsTruncated') === 'true' && text(doc, 'NextPartNumberMarker');
  }
  return sum;
}

// showIncomplete fills box with the uploads below a prefix, if the user can list them. changed is called after one was deleted.
async function showIncomplete(box, bucket, prefix, changed, signal) {
  if (!await can('s3:ListBucketMultipartUploads', { bucket })) return;
  const doc = await s3xml('GET', { bucket, signal, ask: { uploads: '', prefix, 'encoding-type': 'url', 'max-uploads': listedMax } });
  const uploads = all(doc, 'Upload').map((u) => ({ at: { bucket, key: decode(text(u, 'Key')) }, id: text(u, 'UploadId'), started: text(u, 'Initiated'), size: h('span') }));
  if (!uploads.length) return;
  const remove = (u) => ask('Delete this upload?', ['If a program is still uploading ', shown(u.at.key), ', it must start again. Existing files stay.'], 'Delete upload', async () => {
    await s3('DELETE', { ...u.at, ask: { uploadId: u.id } });
    say('Upload deleted');
    changed();
  });
  fill(box, card('Incomplete uploads', remark('These uploads are still running or were interrupted. A lifecycle rule can delete old ones automatically.'),
    h('ul', { class: 'plain-list' }, uploads.map((u) => h('li', null, titled(h('strong', null, shown(u.at.key)), u.size, `started ${ago(u.started)}`),
      offer(button('Delete upload', () => remove(u), { small: true, kind: 'danger' }), 's3:AbortMultipartUpload', u.at)))),
    text(doc, 'IsTruncated') === 'true' && h('p', { class: 'help' }, `These are the first ${count(listedMax)}.`)));
  for (const u of uploads) if (await can('s3:ListMultipartUploadParts', u.at)) fill(u.size, `${bytes(await sizeOf(u.at, u.id, signal))} · `);
}
